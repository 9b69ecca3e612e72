package broker

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
)

// A batch is served from the memory in which it arrived, unless the rest of its entry does not fit there.
func TestEntryIsBuiltInTheFrameOfItsBatch(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("t", 1)
		n := c.leader("t", 0)
		p := n.partition("t", 0)
		var want []string
		inPlace := map[bool]int{}
		const full = 16<<10 - frame.Prefix - BatchRoom - record.BatchHeaderBytes
		for size := full - 200; size < full-20; size++ {
			value := strings.Repeat("v", size)
			batch, f := n.batch(testBatch{values: []string{value}})
			outcome := make(chan ProduceResult, 1)
			n.Produce([]ProduceBatch{{Partition: p, Batch: batch, Frame: f, Receiver: ReceiverFunc(func(r ProduceResult) { outcome <- r })}})
			r := <-outcome
			if r.Err != nil {
				t.Fatal(r.Err)
			}
			want = append(want, fmt.Sprintf("%d=%s", r.BaseOffset, value))
			result := n.Fetch(context.Background(), &FetchRequest{
				MaxBytes: 1 << 20, Partitions: []FetchPartition{{Partition: p, Offset: r.BaseOffset, MaxBytes: 1 << 20, LeaderEpoch: -1}},
			})
			inPlace[&result.Partitions[0].Batches[0][0] == &batch[0]]++
			result.Release()
		}
		if inPlace[true] == 0 || inPlace[false] == 0 {
			t.Errorf("%d batches stayed in their frames and %d were copied, wanted some of each", inPlace[true], inPlace[false])
		}
		if got := c.transferLeadership(n); !slices.Equal(got.read(got.partition("t", 0), 0), want) {
			t.Error("the next leader has other records")
		}
	})
}
