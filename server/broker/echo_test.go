package broker

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/internal/echo"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

// TestEchoesDelayAFetch produces two batches while reader 1 waits. The fetch must return all that is committed by then.
func TestEchoesDelayAFetch(t *testing.T) {
	for name, test := range map[string]struct {
		second  echo.Reader
		bytes   int
		isDelay bool
	}{
		"two echoes":     {1, 10, true},
		"another reader": {2, 10, false},
		"no reader":      {0, 10, false},
		"too many bytes": {1, maxEchoedBytes, false},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := newTestCluster(t, 1, nil)
				c.create("t", 1)
				n := c.leader("t", 0)
				p := n.partition("t", 0)
				fetched := make(chan *FetchResult, 1)
				go func() {
					fetched <- n.Fetch(t.Context(), &FetchRequest{MaxWait: time.Hour, MinBytes: 1, MaxBytes: 1 << 20, Partitions: one(p, 0), Reader: 1})
				}()
				isEchoed := func(reader echo.Reader, bytes int) bool {
					synctest.Wait()
					batch, f := n.batch(testBatch{values: []string{strings.Repeat("x", bytes)}})
					results := make(chan ProduceResult, 1)
					n.Produce([]ProduceBatch{{Partition: p, Batch: batch, Frame: f, Reader: reader, Receiver: ReceiverFunc(func(r ProduceResult) { results <- r })}})
					return (<-results).Echo
				}
				start := time.Now()
				if first, second := isEchoed(1, 10), isEchoed(test.second, test.bytes); !first || second != test.isDelay {
					t.Errorf("echoes: %t and %t", first, second)
				}
				result := <-fetched
				defer result.Release()
				if waited := time.Since(start); result.Partitions[0].Records != 2 || waited > echo.MaxDelay || (waited == echo.MaxDelay) != test.isDelay {
					t.Errorf("%d records after %v", result.Partitions[0].Records, waited)
				}
			})
		})
	}
}
