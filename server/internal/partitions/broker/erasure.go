package broker

import (
	"context"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/events/erasure"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

func (s *shard) newEraser() *erasure.Eraser {
	b := s.broker
	return erasure.New(erasure.Config{
		Node: b.config.Node, Shard: s, Log: b.config.Log, Index: b.config.Index, Replication: b.config.Replication,
		Tier: b.tier, View: b.View, Eraser: b.eraser, Records: b.decompressor.records, Codecs: &b.decompressor.codecs, Logger: b.logger,
		MaxRunBytes: b.config.Limits.MaxBatchBytes, MaxDecompressedBytes: b.config.Limits.MaxDecompressedBytes,
		Partition:     func(id record.Partition) (erasure.Partition, error) { return b.lookupPartition(id) },
		RemoveSegment: func(ctx context.Context, segment int64) bool { return b.cleaner.TryRemove(ctx, segment) },
		Reserve:       func(bytes int) error { return b.diskSpace.Reserve(b.clock.Now(), bytes) },
	})
}

func (b *Broker) eraser(id record.Shard) *erasure.Eraser {
	if s := b.shard(id); s != nil {
		return s.eraser
	}
	return nil
}

// Restores implements erasure.Shard.
func (s *shard) Restores() uint64 { return s.machine.restores.Load() }

// ErasureStats returns the sums over the shards.
func (b *Broker) ErasureStats() (sum erasure.Stats) {
	for _, s := range b.dataShards() {
		stats := s.eraser.Stats()
		sum.Pending += stats.Pending
		sum.Completed += stats.Completed
		sum.Redactions += stats.Redactions
	}
	return sum
}

// ErasureStatus returns the progress of a stream's erasure. It asks the stream's leader, so the
// status covers every request that was acknowledged before the call.
func (b *Broker) ErasureStatus(ctx context.Context, topic string, key []byte) (status erasure.Status, err error) {
	found, err := replicaFinder{b}.Topic(topic)
	if err != nil {
		return status, err
	}
	p, err := b.PartitionOf(found, streams.PartitionFor(key, len(found.Partitions)))
	if err != nil {
		return status, err
	}
	err = rpc.CallLeader(ctx, replica{p}, true, func(node int32) (err error) {
		if node == b.config.Node {
			status, err = p.state.erasureStatus(ctx, key)
			return err
		}
		var w rpc.Writer
		w.Int(int64(p.ID()))
		w.Bytes(key)
		response, err := rpc.Call(ctx, b.config.Replication, node, kinds.CallErasureStatus, w)
		if err == nil {
			status, err = erasure.ReadStatus(response)
		}
		return err
	})
	return status, err
}

func (b *Broker) handleErasureStatus(ctx context.Context, r *rpc.Reader, w *rpc.Writer) error {
	id, key := record.Partition(r.Int()), r.Bytes()
	if r.Invalid {
		return fmt.Errorf("malformed request for an erasure's status: %w", apierr.ErrInvalidRequest)
	}
	p, err := b.lookupPartition(id)
	if err != nil {
		return err
	}
	status, err := p.state.erasureStatus(ctx, key)
	status.Write(w)
	return err
}

// erasureStatus verifies the leadership last, which also shows that no restore disturbed the reads.
func (p *partitionState) erasureStatus(ctx context.Context, key []byte) (erasure.Status, error) {
	_, generation, err := p.leadership()
	if err != nil {
		return erasure.Status{}, err
	}
	status, err := p.shard.eraser.Status(p.id, key)
	if err != nil {
		return erasure.Status{}, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
	}
	if err := p.shard.verifyLeadership(ctx, generation); err != nil {
		return erasure.Status{}, err
	}
	return status, nil
}

// requestErasure adds the versions [from, t.Before) to the stream's pending erasure.
func (m *shardStateMachine) requestErasure(e *replication.Committed, t *layout.Truncation, from int64) error {
	return m.updateErasure(e, &layout.Erasure{Partition: t.Partition, Key: t.Key}, func(row *layout.Erasure) {
		if row.Before == 0 {
			row.From = from
		}
		row.Before, row.Redacted = t.Before, 0
	})
}

// applyErasure applies a step of an erasure. The rows outlive their topic, whose bytes may stay in
// shared segments for long.
func (m *shardStateMachine) applyErasure(e *replication.Committed, command record.Command) error {
	reported, step, err := layout.ParseErasureStep(command.Body)
	if err != nil {
		return err
	}
	reported.OfRecord = command.Kind == kinds.CommandRecordErasure
	if step == layout.EventsRedacted {
		layout.PurgeOrder{Partition: reported.Partition, Index: e.Index, Term: e.Term}.Write(m.batch, m.shard.id)
	}
	return m.updateErasure(e, &reported, func(row *layout.Erasure) {
		row.From = max(row.From, reported.Before)
		switch {
		case row.Before != reported.Before: // A later request has overtaken the step.
		case step == layout.EventsRedacted:
			row.Redacted = e.Index
		default:
			row.Before = 0
		}
	})
}

// erasureRows are the rows in the state machine's batch, which the index does not return yet.
type erasureRows struct {
	applyRound uint64
	byKey      map[string]layout.Erasure
}

func (m *shardStateMachine) updateErasure(e *replication.Committed, of *layout.Erasure, change func(*layout.Erasure)) (err error) {
	rows := &m.shard.erasureRows
	if rows.applyRound != m.applyRound {
		*rows = erasureRows{m.applyRound, map[string]layout.Erasure{}}
	}
	name := of.Name()
	row, inBatch := rows.byKey[name]
	if !inBatch {
		if row, err = layout.ReadErasure(m.shard.broker.config.Index, m.shard.id, of); err != nil {
			return err
		}
	}
	change(&row)
	rows.byKey[name] = row
	row.Write(m.batch, m.shard.id)
	m.shard.eraser.Wake(e.Index)
	return nil
}
