package httpapi

import (
	"fmt"
	"testing"
	"time"
)

func TestManyStalledSubscribers(t *testing.T) {
	for _, stalled := range []int{3, 12} {
		t.Run(fmt.Sprint(stalled), func(t *testing.T) {
			withServer(t, Config{MaxBytesInFlight: 1 << 20}, func(g *testServer) {
				g.serveEvents(8, 400<<10)
				for range stalled {
					defer g.subscribe().Close()
				}
				conn := g.subscribe()
				defer conn.Close()
				if took := g.receive(conn, 8); took > 0 {
					t.Errorf("the healthy subscriber took %s", took)
				}
				time.Sleep(stallTimeout)
				start := time.Now()
				if err := g.server.Close(); err != nil || time.Since(start) > 0 {
					t.Errorf("close: %v after %s", err, time.Since(start))
				}
			})
		})
	}
}
