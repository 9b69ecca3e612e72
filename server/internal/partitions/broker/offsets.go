package broker

import (
	"context"
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/layout"
	"github.com/stela-db/stela/server/internal/patience"
)

// ListOffsets returns the first offset whose record is not older than timestamp (ms), or what one of the constants asks
// for. All but the earliest offset depend on the newest records, so the leadership is verified.
func (b *Broker) ListOffsets(ctx context.Context, checks LeadershipChecks, partition *Partition, timestamp int64) (ListedOffset, error) {
	p := partition.state
	term, generation, err := p.leadership()
	if err == nil && timestamp != TimestampEarliest {
		err = checks.verify(ctx, p.shard, generation)
	}
	if err != nil {
		return ListedOffset{}, err
	}
	start, next, err := p.offsets()
	if err != nil {
		return ListedOffset{}, err
	}
	switch {
	case timestamp == TimestampLatest:
		return ListedOffset{next, -1, term.Epoch()}, nil
	case timestamp == TimestampLatestCold:
		if end := p.coldEnd(); end > start {
			return ListedOffset{end - 1, -1, -1}, nil
		}
		return ListedOffset{-1, -1, -1}, nil
	case timestamp == TimestampNextUpload && !partition.topic.Options.Tiered:
		return ListedOffset{-1, -1, -1}, nil
	case timestamp == TimestampEarliest, timestamp == TimestampEarliestLocal, timestamp == TimestampNextUpload:
		if timestamp != TimestampEarliest {
			start = max(start, p.coldEnd())
		}
		epoch := int32(-1)
		if runs, err := b.config.Index.Runs(p.id, start, 1, nil); err == nil && len(runs) == 1 && !runs[0].IsCold() {
			epoch = runs[0].Term.Epoch()
		}
		return ListedOffset{start, -1, epoch}, nil
	case timestamp == TimestampMax:
		return p.latestTime(ctx, start)
	case timestamp < 0:
		return ListedOffset{}, fmt.Errorf("timestamp %d: %w", timestamp, apierr.ErrUnsupported)
	}
	return p.offsetAtTime(ctx, start, timestamp)
}

// ListStableOffsets is ListOffsets for consumers of committed records: for them, the log ends at the last stable offset.
func (b *Broker) ListStableOffsets(ctx context.Context, checks LeadershipChecks, partition *Partition, timestamp int64) (ListedOffset, error) {
	found, err := b.ListOffsets(ctx, checks, partition, timestamp)
	if err != nil || timestamp == TimestampEarliest || timestamp == TimestampEarliestLocal || timestamp == TimestampNextUpload {
		return found, err
	}
	partition.state.mu.Lock()
	end := partition.state.stableOffset()
	partition.state.mu.Unlock()
	switch {
	case timestamp == TimestampLatest:
		found.Offset = min(found.Offset, end)
	case found.Offset >= end:
		found = ListedOffset{-1, -1, -1}
	}
	return found, nil
}

// offsetAtTime returns the first record from start on that is not older than timestamp.
func (p *partitionState) offsetAtTime(ctx context.Context, start record.Offset, timestamp int64) (ListedOffset, error) {
	none := ListedOffset{-1, -1, -1}
	run, ok, err := p.shard.broker.config.Index.RunAtTime(p.id, timestamp)
	if err != nil {
		return none, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
	}
	if !ok {
		return none, nil
	}
	if run.IsCold() {
		wait, cancel := patience.Bound(ctx)
		defer cancel()
		if run.First, err = p.shard.broker.tier.OffsetAtTime(wait, p.shard.id, &run, timestamp); err != nil {
			return none, err
		}
	}
	// The run that reaches the time holds such a record, unless the partition begins after it.
	found := none
	err = p.eachRun(ctx, max(run.First, start), func(run *index.Run, batch record.Batch) (bool, error) {
		if batch.LastOffset() < start || batch.MaxTimestamp() < timestamp {
			return true, nil
		}
		offset, at, err := p.recordAtTime(batch, start, timestamp)
		if err == nil && offset >= 0 {
			found = ListedOffset{offset, at, run.Term.Epoch()}
		}
		return offset < 0, err
	})
	return found, err
}

// latestTime returns the first of the records with the latest time.
func (p *partitionState) latestTime(ctx context.Context, start record.Offset) (ListedOffset, error) {
	none := ListedOffset{-1, -1, -1}
	last, ok, err := p.shard.broker.config.Index.LastRun(p.id)
	if err != nil {
		return none, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
	}
	if !ok || last.Last < start {
		return none, nil
	}
	found, err := p.offsetAtTime(ctx, start, last.MaxTimestamp)
	if err != nil || found.Offset >= 0 {
		return found, err
	}
	// The record with the latest time was deleted: look at every batch that is left.
	latest := layout.NoTimestamp
	err = p.eachRun(ctx, start, func(_ *index.Run, batch record.Batch) (bool, error) {
		if batch.LastOffset() >= start && !batch.IsControl() {
			latest = max(latest, batch.MaxTimestamp())
		}
		return true, nil
	})
	if err != nil || latest < 0 {
		return none, err
	}
	return p.offsetAtTime(ctx, start, latest)
}

// recordAtTime returns the first record of a batch that is neither before start nor older than timestamp, -1 for none.
func (p *partitionState) recordAtTime(batch record.Batch, start record.Offset, timestamp int64) (record.Offset, int64, error) {
	if batch.IsControl() {
		return -1, -1, nil
	}
	for r, err := range p.shard.broker.decompressor.records(batch) {
		if err != nil {
			return -1, -1, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		if offset, at := batch.Offset(&r), batch.Timestamp(&r); offset >= start && at >= timestamp {
			return offset, at, nil
		}
	}
	return -1, -1, nil
}

// OffsetForLeaderEpoch returns the newest epoch at most epoch and the offset after its last record. currentEpoch is the
// leader's epoch as the client knows it, see KnowsEpoch.
// Epoch 0, of which there are no records, ends at the high watermark: an earlier end would make a client that left the
// epoch out truncate what it has read. For the same reason the leadership is verified.
func (b *Broker) OffsetForLeaderEpoch(ctx context.Context, checks LeadershipChecks, partition *Partition, currentEpoch, epoch int32) (EpochEnd, error) {
	p := partition.state
	none := EpochEnd{-1, -1}
	term, generation, err := p.leadership()
	if err == nil {
		err = checkLeaderEpoch(currentEpoch, term)
	}
	if err == nil {
		err = checks.verify(ctx, p.shard, generation)
	}
	if err != nil {
		return none, err
	}
	start, next, err := p.offsets()
	switch {
	case err != nil:
		return none, err
	case epoch < 0 || epoch > term.Epoch():
		return none, nil
	case epoch == term.Epoch() || !KnowsEpoch(epoch):
		return EpochEnd{epoch, next}, nil
	}
	end, found, ok, err := b.config.Index.EpochEnd(p.id, record.Term(epoch))
	switch {
	case err != nil:
		return none, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
	case !ok: // older than all that is there
		return EpochEnd{epoch, start}, nil
	case end < 0:
		return EpochEnd{found.Epoch(), next}, nil
	}
	return EpochEnd{found.Epoch(), end}, nil
}

// DeleteRecords moves the partition's start up to before (-1: the high watermark) and returns the new start. Event-store
// topics, and those that are only compacted, do not allow it.
func (b *Broker) DeleteRecords(ctx context.Context, partition *Partition, before record.Offset) (record.Offset, error) {
	p := partition.state
	if _, _, err := p.leadership(); err != nil {
		return -1, err
	}
	view, err := b.controller.ConfirmedView(ctx) // this node may have missed a change of the policy
	if err != nil {
		return -1, err
	}
	topic, _ := view.Partition(p.id)
	if topic == nil {
		return -1, apierr.ErrUnknownTopicOrPartition
	}
	if options := &topic.Options; options.EventStore || options.Compact && !options.Delete {
		return -1, fmt.Errorf("records of topic %s must not be deleted: %w", partition.topic.Name, apierr.ErrPolicyViolation)
	}
	start, next, err := p.offsets()
	if err != nil {
		return -1, err
	}
	if before == -1 {
		before = next
	}
	switch {
	case before < 0 || before > next:
		return -1, offsetRange(before, start, next)
	case before <= start:
		return start, nil
	}
	if err := p.shard.proposeAndWait(ctx, layout.AppendLogStart(nil, p.id, before)); err != nil {
		return -1, err
	}
	start, _, err = p.offsets()
	return start, err
}

// proposeAndWait proposes commands and waits for the outcome; when ctx ends before, that is ErrTimedOut.
func (s *shard) proposeAndWait(ctx context.Context, commands []byte) error {
	return s.proposeInAndWait(ctx, 0, commands)
}

func (s *shard) proposeInAndWait(ctx context.Context, generation uint64, commands []byte) error {
	outcome := make(chan error, 1)
	s.proposeIn(generation, commands, func(err error) { outcome <- err })
	select {
	case err := <-outcome:
		return err
	case <-ctx.Done():
		return errors.Join(apierr.ErrTimedOut, ctx.Err())
	}
}
