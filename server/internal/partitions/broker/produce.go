package broker

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/streams"
)

// maxPooledItems bounds the slices that Produce reuses.
const maxPooledItems = 1024

// Produce takes the batches of one request, in order. Each batch is checked here, on the caller's goroutine, and then
// queued for its shard's sequencer. Done is called later, or before Produce returns when the batch is refused. Produce
// blocks while a shard holds too many unanswered bytes: that slows down a client that is too fast.
func (b *Broker) Produce(batches []ProduceBatch) {
	if len(batches) > 0 && batches[0].Batch.IsTransactional() {
		batches = b.verifyTransactions(batches)
	}
	now := b.clock.Now()
	pooled, _ := b.itemPool.Get().(*[]sequencerItem)
	if pooled == nil {
		pooled = new([]sequencerItem)
	}
	queued := (*pooled)[:0]
	var reader record.Reader
	var opening openingCheck
	for i := range batches {
		it, rejected := batches[i].validate(now, &reader, &opening)
		if rejected != nil {
			batches[i].Frame.Release()
			batches[i].Receiver.Done(ProduceResult{
				Err: rejected.Err, BaseOffset: -1, LogStartOffset: -1, LogAppendTime: -1, RecordErrors: rejected.Records,
			})
			continue
		}
		if it.streams != nil && it.streams.NoRetry && it.streams.Misplaced == nil {
			queued = enqueueByShard(queued)
			it.streams.LoadDigests(it.state.shard.streamsConfig(streams.NoRetryWait), it.state.id)
		}
		if b.repartitioner.accepts(&it) {
			queued = enqueueByShard(queued)
			b.repartitioner.enqueue(&batches[i], &it)
			continue
		}
		queued = append(queued, it)
	}
	queued = enqueueByShard(queued)
	if cap(queued) <= maxPooledItems {
		*pooled = queued
		b.itemPool.Put(pooled)
	}
}

// enqueueByShard gives each shard all of its items at once, so that they share an entry. It returns the
// emptied slice.
func enqueueByShard(items []sequencerItem) []sequencerItem {
	slices.SortStableFunc(items, func(a, b sequencerItem) int { return cmp.Compare(a.state.shard.id, b.state.shard.id) })
	for first, i := 0, 1; i <= len(items); i++ {
		if shard := items[first].state.shard; i == len(items) || items[i].state.shard != shard {
			shard.enqueue(items[first:i])
			first = i
		}
	}
	clear(items)
	return items[:0]
}

// validate checks a batch and makes a sequencer's item of it.
func (batch *ProduceBatch) validate(now time.Time, reader *record.Reader, opening *openingCheck) (sequencerItem, *apierr.Rejection) {
	if err := batch.checkClosed(opening); err != nil {
		return sequencerItem{}, &apierr.Rejection{Err: err}
	}
	if err := batch.checkWriter(); err != nil {
		return sequencerItem{}, &apierr.Rejection{Err: err}
	}
	p := batch.Partition
	if p.state.dropped.Load() {
		return sequencerItem{}, &apierr.Rejection{Err: apierr.ErrUnknownTopicOrPartition}
	}
	if !batch.hasSpace {
		if err := p.state.shard.broker.diskSpace.Reserve(now, len(batch.Batch)); err != nil {
			return sequencerItem{}, &apierr.Rejection{Err: fmt.Errorf("%w: %w", apierr.ErrStorage, err)}
		}
	}
	if err := p.checkHeader(batch.Batch); err != nil {
		return sequencerItem{}, &apierr.Rejection{Err: err}
	}
	if err := p.state.checkIndexed(p.topic); err != nil {
		return sequencerItem{}, &apierr.Rejection{Err: err}
	}
	batchStreams, rejected := p.validateRecords(batch.Batch, now, reader)
	if rejected != nil {
		return sequencerItem{}, rejected
	}
	if batchStreams != nil && batchStreams.Misplaced != nil && (batch.Conditional || batchStreams.Conditional) {
		return sequencerItem{}, batchStreams.Misplaced
	}
	if batch.Conditional {
		if rejected := batchStreams.ExpectOne(batch.Expected); rejected != nil {
			return sequencerItem{}, rejected
		}
	}
	if batch.atomic != nil {
		if rejected := batchStreams.MakeAtomic(batch.atomic); rejected != nil {
			return sequencerItem{}, rejected
		}
	}
	required := 0
	if p.topic.Options.MinInsyncReplicas > 0 && !batch.AnyMajority {
		var err error
		if required, err = p.requiredReplicas(); err != nil {
			return sequencerItem{}, &apierr.Rejection{Err: err}
		}
	}
	if options := &p.topic.Options; options.Recompress && batch.Batch.Codec() != options.Compression.Codec {
		if err := batch.recompress(batchStreams); err != nil {
			return sequencerItem{}, &apierr.Rejection{Err: err}
		}
	}
	if err := batch.endGapWithMarker(now); err != nil {
		return sequencerItem{}, &apierr.Rejection{Err: err}
	}
	held := len(batch.Batch)
	if batchStreams != nil {
		batchStreams.NoRetry = batch.NoAcks && p.topic.Options.Tiered
		held += batchStreams.VersionBytes
		if limit := p.state.shard.broker.config.Limits.MaxBatchBytes; held > limit {
			return sequencerItem{}, &apierr.Rejection{Err: fmt.Errorf("batch and versions of %d bytes, limit %d: %w", held, limit, apierr.ErrMessageTooLarge)}
		}
	}
	it := sequencerItem{
		state: p.state, batch: batch.Batch, frame: batch.Frame, streams: batchStreams, commands: batch.commands, receiver: batch.Receiver,
		bytes:  int64(max(held, frame.MinMemory)), // a small batch holds a frame, too
		result: ProduceResult{LogAppendTime: -1}, replicas: required, ordinary: !p.topic.Options.EventStore, placement: batch.Placement,
	}
	if p.topic.Options.LogAppendTime {
		it.result.LogAppendTime = now.UnixMilli()
		batch.Batch.StampLogAppendTime(it.result.LogAppendTime)
	}
	return it, nil
}
