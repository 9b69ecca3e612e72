package broker

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

// A testMemory is a FetchMemory with a limit.
type testMemory struct {
	total, reserved, returned int
}

func (m *testMemory) Reserve(bytes int) bool {
	if m.reserved+bytes > m.total {
		return false
	}
	m.reserved += bytes
	return true
}

func (m *testMemory) GiveBack() { m.reserved, m.returned = 0, m.returned+1 }

// TestFetchTakesMemoryFirst: nothing is read without memory for it, and a fetch that waits holds none.
func TestFetchTakesMemoryFirst(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, func(c *testConfig) { c.tail = 4 << 10 })
		c.create("t", 1)
		n := c.leader("t", 0)
		p := n.partition("t", 0)
		for range 20 {
			n.mustProduce(p, testBatch{values: []string{strings.Repeat("x", 1000)}})
		}
		request := FetchRequest{MaxWait: time.Hour, MinBytes: 1 << 20, MaxBytes: 1 << 20, Partitions: one(p, 0)}
		for runs := range 4 {
			memory := &testMemory{total: runs * frame.MinMemory}
			request.Memory = memory
			start := time.Now()
			result := n.Fetch(context.Background(), &request)
			if got := &result.Partitions[0]; got.Err != nil || len(got.Batches) != runs || got.HighWatermark != 20 || time.Since(start) > time.Minute {
				t.Errorf("memory for %d runs: %d, %v, after %s", runs, len(got.Batches), got.Err, time.Since(start))
			}
			result.Release()
		}
		memory := &testMemory{total: 1 << 20}
		request.Memory = memory
		answered := make(chan *FetchResult, 1)
		go func() { answered <- n.Fetch(context.Background(), &request) }()
		synctest.Wait()
		if memory.reserved != 0 || memory.returned == 0 {
			t.Errorf("a fetch that waits holds %d bytes of the budget", memory.reserved)
		}
		before := n.pool.Bytes()
		for range 10 { // what the fetch has read and given back
			defer n.pool.Get(1000).Release()
		}
		if got := n.pool.Bytes(); got != before {
			t.Errorf("a fetch that waits holds frames: the pool has %d bytes more", got-before)
		}
		time.Sleep(time.Hour)
		result := <-answered
		if got := &result.Partitions[0]; got.Err != nil || len(got.Batches) != 20 || memory.reserved != 20*frame.MinMemory {
			t.Errorf("after the wait: %d runs, %v, %d bytes", len(got.Batches), got.Err, memory.reserved)
		}
		result.Release()
	})
}
