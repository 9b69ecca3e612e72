package broker

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// A closed topic is a copy in the making. It accepts only placed batches, which keep their offsets
// and name the end that they expect; see record.Placement. Deleting meta.KeyCopySource opens it.
//
// A leader's metadata may be old, so the partition's own log has the last word: a placed batch may
// follow only placed batches. Opening a topic therefore writes nothing to its partitions.

// errOpen fences the writer of placed batches, as a newer epoch fences a producer.
var errOpen = fmt.Errorf("the topic is open, and accepts no placed batches: %w", apierr.ErrInvalidProducerEpoch)

// checkClosed returns an error unless the batch is placed and its topic closed, or neither.
func (batch *ProduceBatch) checkClosed(opening *openingCheck) error {
	switch p := batch.Partition; {
	case batch.Placement != nil:
		return batch.checkPlacement()
	case p.topic.Options.Closed:
		return opening.admit(p.state.shard.broker, batch)
	}
	return nil
}

// An openingCheck decides about the ordinary batches that one request has for closed topics.
type openingCheck struct {
	asked bool
	err   error // why the metadata could not be confirmed
}

// admit returns an error unless the batch's topic has been opened after all. The rejection is final for
// a producer, so it must not rest on old metadata.
func (c *openingCheck) admit(b *Broker, batch *ProduceBatch) error {
	if !c.asked {
		c.asked = true
		_, c.err = b.controller.ConfirmedView(context.Background())
	}
	p, err := b.lookupPartition(batch.Partition.ID())
	switch {
	case err != nil:
		return err
	case c.err != nil:
		return fmt.Errorf("topic %s may still be closed: %w", p.topic.Name, apierr.ErrLeaderNotAvailable)
	case p.topic.Options.Closed:
		b.earlyBatches.Add(1)
		return fmt.Errorf("%s: %w", p.topic.WhyClosed(), apierr.ErrPolicyViolation)
	}
	batch.Partition = p
	return nil
}

// ClosedTopicCounts returns how many records this node has placed, and how many batches it has rejected
// because their topic was closed.
func (b *Broker) ClosedTopicCounts() (placedRecords, earlyBatches int64) {
	return b.placedRecords.Load(), b.earlyBatches.Load()
}

// checkPlacement checks what does not depend on the partition's end.
func (batch *ProduceBatch) checkPlacement() error {
	p, at, base := batch.Partition, batch.Placement, batch.Batch.BaseOffset()
	switch {
	case at.Topic != p.topic.ID:
		return fmt.Errorf("topic %s has another id: %w", p.topic.Name, apierr.ErrUnknownTopicOrPartition)
	case !p.topic.Options.Closed:
		return errOpen
	case at.Start < 0 || at.Start > at.End || at.End > base || base > record.MaxPlacedOffset:
		return fmt.Errorf("placed batch at offset %d, after the end %d and the start %d: %w", base, at.End, at.Start, apierr.ErrInvalidRecord)
	case batch.Batch.ProducerID() >= 0 || batch.Batch.IsTransactional() || batch.Conditional:
		return fmt.Errorf("placed batch with a producer or an expected version: %w", apierr.ErrInvalidRecord)
	case batch.Batch.RecordCount() == 0 && len(batch.Batch) != record.BatchHeaderBytes:
		return fmt.Errorf("empty batch of %d bytes: %w", len(batch.Batch), apierr.ErrCorruptMessage)
	case at.Start > 0 && p.topic.Options.EventStore:
		return fmt.Errorf("topic %s is an event store, whose start cannot move: %w", p.topic.Name, apierr.ErrPolicyViolation)
	}
	batch.Batch.MarkCopy()
	return nil
}

// endGapWithMarker replaces an empty batch that moves the end. Many readers know the end only by
// getting its offset, and some stall at an empty batch, but all can skip a commit marker.
func (batch *ProduceBatch) endGapWithMarker(now time.Time) error {
	end := batch.Batch.BaseOffset()
	if batch.Placement == nil || batch.Batch.RecordCount() > 0 || end == batch.Placement.End {
		return nil
	}
	marker, err := record.AppendMarker(nil, record.NoProducer, -1, true, 0, now.UnixMilli())
	if err != nil {
		return err
	}
	batch.Frame.Release()
	batch.Frame = batch.Partition.state.shard.broker.config.Pool.Get(len(marker))
	batch.Batch = batch.Frame.Bytes()
	copy(batch.Batch, marker)
	batch.Batch.Stamp(end-1, -1)
	return nil
}

// checkPlaced is check for a placed batch.
func (sq *sequencer) checkPlaced(it *sequencerItem) (bool, error) {
	p, at, base, proposal := it.state, it.placement, it.batch.BaseOffset(), sq.number+1
	state := &p.sequencing
	if state.endOffset != state.placedEnd || p.converted.Load() {
		return false, errOpen
	}
	if state.endOffset != at.End {
		return false, fmt.Errorf("the partition ends at offset %d, not at %d: %w", state.endOffset, at.End, apierr.ErrOutOfOrderSequence)
	}
	if it.streams != nil {
		if _, _, err := sq.streams.Check(p.id, it.batch, it.streams, proposal); err != nil {
			return false, err
		}
		sq.commands = sq.streams.AppendVersions(sq.commands, p.id, it.streams, base, proposal)
	}
	if at.Start > 0 {
		sq.commands = layout.AppendLogStart(sq.commands, p.id, at.Start)
	}
	it.result.BaseOffset = base
	if it.batch.RecordCount() == 0 {
		return false, nil
	}
	if state.placedIn != proposal {
		state.placedIn = proposal
		sq.commands = layout.AppendPlace(sq.commands, p.id, at.End)
	}
	state.endOffset = it.batch.LastOffset() + 1
	state.placedEnd = state.endOffset
	if !it.batch.IsControl() {
		sq.shard.broker.placedRecords.Add(int64(it.batch.RecordCount()))
	}
	return true, nil
}

// followsPlaced reports whether an ordinary batch has to wait for the next entry, because a run is
// either placed or not.
func (sq *sequencer) followsPlaced(it *sequencerItem) bool {
	return it.state != nil && it.placement == nil && it.state.sequencing.placedIn == sq.number+1
}

// isPlacing reports whether the partition's last applied run was placed.
func (p *partitionState) isPlacing() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.row.Placing
}

// RemovedBefore returns the offset before which compaction or a recovery may have removed records, as the
// leader knows it. Later gaps were placed.
func (p *Partition) RemovedBefore() record.Offset {
	// A pass records its progress only at its end, so it is asked for first. One that was interrupted has
	// recorded nothing, which matters in a topic that has no other source of gaps.
	isCopy := p.topic.Options.Closed || p.topic.Configs[meta.KeyCopyOrigin] != ""
	if p.state.shard.broker.compactor.IsCompacting(p.ID()) || p.topic.Options.Compact && !isCopy {
		return math.MaxInt64
	}
	p.state.mu.Lock()
	defer p.state.mu.Unlock()
	if p.state.load() != nil || p.state.row.HasGaps {
		return math.MaxInt64
	}
	return p.state.row.Compacted.Through
}

// setPlacing records a partition's first placed run, or the first ordinary one after it. Placed runs
// may lack offsets as compacted ones do, so the partition counts as rewritten.
func (m *shardStateMachine) setPlacing(p *partitionState, entry record.Index, placing bool) {
	floor := p.row.TimestampFloor
	m.putRow(p, entry, func(row *layout.PartitionRow) {
		row.TimestampFloor, row.Placing, row.Rewritten = floor, placing, true
	})
}
