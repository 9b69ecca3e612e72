package backup_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// produceSteadily writes to the topic logs until the returned function, which tells how many records
// were acknowledged.
func (c *cluster) produceSteadily() (stop func() int64) {
	kafka := c.kafka(kgo.ProducerLinger(0), kgo.MetadataMinAge(20*time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }))
	ctx, cancel := context.WithCancel(c.t.Context())
	var acknowledged atomic.Int64
	var producer sync.WaitGroup
	producer.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(30 * time.Millisecond) {
			kafka.Produce(ctx, &kgo.Record{Topic: "logs"}, func(_ *kgo.Record, err error) {
				if err == nil {
					acknowledged.Add(1)
				}
			})
		}
	})
	return func() int64 {
		cancel()
		producer.Wait()
		kafka.Close()
		return acknowledged.Load()
	}
}

func TestCleanStopUnderLoadLeavesNothingOut(t *testing.T) {
	eachInBubble(t, map[string][][]int{ // The nodes of an inner list stop at the same time.
		"all at once": {{1, 2, 3}}, "two at once": {{1, 3}, {2}}, "ascending": {{1}, {2}, {3}}, "descending": {{3}, {2}, {1}},
	}, func(t *testing.T, steps [][]int) {
		c := start(t, 3)
		c.createTopic("logs")
		time.Sleep(15 * time.Second)
		c.delayPuts("/points/", 300*time.Millisecond)
		stop := c.produceSteadily()
		for _, nodes := range steps {
			time.Sleep(500 * time.Millisecond)
			var stopping sync.WaitGroup
			for _, node := range nodes {
				stopping.Go(func() { c.Stop(node) })
			}
			stopping.Wait()
		}
		acknowledged := stop()
		ends, err := c.restore(time.Time{}).admin().ListEndOffsets(t.Context(), "logs")
		if c.check(err); ends["logs"][0].Offset < acknowledged || acknowledged == 0 {
			t.Errorf("the backup has %d of %d acknowledged records", ends["logs"][0].Offset, acknowledged)
		}
	})
}
