package broker

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/server/apierr"
	"github.com/stela-db/stela/server/rpc"
)

func mayRepeatCold(batch ProduceBatch) bool {
	options := &batch.Partition.topic.Options
	return options.Tiered && options.EventStore
}

// produceWithRetries retries for a producer that cannot. The sequencer rejects a batch that may repeat a cold
// event until that event is loaded. The producer's next request waits, so that its events stay in order.
func (b *Broker) produceWithRetries(batches []ProduceBatch) {
	ctx, cancel := context.WithTimeout(context.Background(), rpc.DefaultTimeout)
	defer cancel()
	for attempt := 1; len(batches) > 0; attempt++ {
		var loading []ProduceBatch
		for i, result := range b.produceAndWait(batches) {
			if errors.Is(result.Err, apierr.ErrLoading) && ctx.Err() == nil {
				loading = append(loading, batches[i])
				continue
			}
			batches[i].Frame.Release()
			batches[i].Receiver.Done(result)
		}
		if batches = loading; len(batches) > 0 {
			_ = sleep.For(ctx, rpc.LoadingBackoff(attempt)) // The next attempt reports the error.
		}
	}
}

// produceAndWait leaves the frames and the receivers to its caller.
func (b *Broker) produceAndWait(batches []ProduceBatch) []ProduceResult {
	attempts, results := slices.Clone(batches), make([]ProduceResult, len(batches))
	var undecided sync.WaitGroup
	undecided.Add(len(batches))
	for i := range attempts {
		attempts[i].Frame.Retain()
		attempts[i].NoAcks, attempts[i].Receiver = false, ReceiverFunc(func(result ProduceResult) {
			results[i] = result
			undecided.Done()
		})
	}
	b.Produce(attempts)
	undecided.Wait()
	return results
}
