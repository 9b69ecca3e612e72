package broker

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

// TestFastProducers has producers send much more than one answer of the other nodes allows before the next one arrives:
// all of it is accepted, since the disks have room for it.
func TestFastProducers(t *testing.T) {
	for _, latency := range []time.Duration{0, 50 * time.Millisecond, 100 * time.Millisecond} {
		t.Run(fmt.Sprint(latency), func(t *testing.T) {
			sample(t, latency == 100*time.Millisecond)
			bubble.Test(t, func(t *testing.T) {
				c := newTestCluster(t, 3, limited)
				c.create("t", 1)
				n := c.leader("t", 0)
				p := n.partition("t", 0)
				value := strings.Repeat("x", 100_000)
				n.mustProduce(p, testBatch{values: []string{value}})
				time.Sleep(time.Second)
				c.pipes.SetLatency(latency)
				var responses []<-chan ProduceResult
				for range 300 {
					responses = append(responses, n.send(p, testBatch{values: []string{value}}))
				}
				for i, response := range responses {
					if r := <-response; r.Err != nil {
						t.Fatalf("record %d of %d: %v", i, len(responses), r.Err)
					}
				}
				c.checkHealthy()
			})
		})
	}
}
