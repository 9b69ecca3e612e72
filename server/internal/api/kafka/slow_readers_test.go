package kafka

import (
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/budget"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

// TestSlowReaders: who waits for memory gets that of the slowest client, one after the other, but of nobody who reads.
func TestSlowReaders(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCrowd(t, false, Limits{Write: time.Hour, FirstRequest: time.Hour})
		var running sync.WaitGroup
		defer running.Wait()
		defer c.stop()
		s := c.server
		total := s.limits.TotalResponseBytes
		answer := func(reads bool) {
			c.connect(nil)
			synctest.Wait()
			client := c.clients[len(c.clients)-1]
			if reads {
				running.Go(func() { // ends with the connection
					b := make([]byte, writeStep/2)
					for {
						time.Sleep(time.Second)
						if _, err := io.ReadFull(client, b); err != nil {
							return
						}
					}
				})
			}
			for served := range s.open {
				if served.conn.RemoteAddr().String() != client.LocalAddr().String() {
					continue
				}
				if !s.responseMemory.TryAcquire(total / 4) {
					t.Fatal("no memory is left")
				}
				served.holdsMemory.Store(true)
				go func() { // ends with the connection
					defer s.responseMemory.Release(total / 4)
					body := make([]byte, 64*writeStep)
					if err := served.write(net.Buffers{body}, len(body)); err == nil {
						t.Error("everything was written")
					}
				}()
			}
		}
		answer(true)
		answer(false)
		time.Sleep(time.Second)
		answer(false)
		answer(true)
		start := time.Now()
		for i, want := range []struct {
			took time.Duration
			open int
		}{{slowWrite, 3}, {0, 2}} {
			m := &fetchMemory{budget: s.responseMemory, total: total, missing: total / 4}
			if err := m.await(t.Context(), s); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(start); took > 2*slowWrite || took < want.took-time.Second {
				t.Errorf("fetch %d got memory after %s", i, took)
			}
			synctest.Wait()
			if len(s.open) != want.open {
				t.Errorf("%d connections are open, wanted %d", len(s.open), want.open)
			}
		}
		m := &fetchMemory{budget: s.responseMemory, total: total, missing: total / 4}
		if err := m.await(t.Context(), s); !errors.Is(err, budget.ErrExhausted) || len(s.open) != 2 {
			t.Errorf("clients that read were disconnected: %d are left, %v", len(s.open), err)
		}
	})
}

// TestSlowReadersOfOtherResponses: any response that holds memory may be the slowest. Who holds none is left alone, since closing
// that connection would help nobody.
func TestSlowReadersOfOtherResponses(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCrowd(t, false, Limits{Write: time.Hour, FirstRequest: time.Hour})
		defer c.stop()
		s := c.server
		total := s.limits.TotalResponseBytes
		const listGroups, holdsNothing, holdsHalf = 16, 1, 2
		s.apiByKey(listGroups).handle = func(r *request, _ kmsg.Request) kmsg.Response {
			if r.correlation == holdsHalf && !r.reserveResponse(int(total/4)) {
				t.Error("no memory for the response")
			}
			out := &kmsg.ListGroupsResponse{}
			for range 1000 {
				out.Groups = append(out.Groups, kmsg.ListGroupsResponseGroup{Group: strings.Repeat("g", 10_000)})
			}
			return out
		}
		for _, correlation := range []int32{holdsNothing, holdsHalf} { // neither client reads
			c.connect(func(conn net.Conn) { send(t, conn, listGroups, 0, correlation, nil) })
			time.Sleep(time.Second)
		}
		if left := s.responseMemory.Available(); left > total/2 {
			t.Fatalf("%d bytes of %d are left while a response holds half", left, total)
		}
		m := &fetchMemory{budget: s.responseMemory, total: total, missing: total * 3 / 4}
		if err := m.await(t.Context(), s); err != nil {
			t.Errorf("a fetch did not get the memory of the slow client: %v", err)
		}
		synctest.Wait()
		if len(s.open) != 1 {
			t.Errorf("%d connections are open, wanted that without memory", len(s.open))
		}
	})
}
