package broker

import (
	"cmp"
	"context"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
	"github.com/stela-db/stela/server/internal/partitions/layout"
	"github.com/stela-db/stela/server/tier"
)

// smallRunBytes is the size below which it is cheaper to read a run together with its neighbours.
const smallRunBytes = 16 << 10

// Tier returns this node's access to the cold records.
func (b *Broker) Tier() *tier.Tier { return b.tier }

func (b *Broker) newTier() *tier.Tier {
	return tier.New(tier.Config{
		Settings: b.config.Limits.Tier, Node: b.config.Node, Index: b.config.Index, Pool: b.config.Pool, Replication: b.config.Replication,
		View: b.View, Now: b.clock.Now, Pressure: b.diskSpace.Pressure, Wake: b.partitions.wake, Fatal: b.fatal, Logger: b.logger,
		Claim: func(ctx context.Context, id string) error {
			_, err := b.controller.Submit(ctx, &meta.ClaimTier{ID: id})
			return err
		},
	})
}

// SetInTier implements tier.Shard.
func (s *shard) SetInTier(ctx context.Context, generation uint64, partition record.Partition, inTier bool) error {
	row, err := layout.ReadPartitionRow(s.broker.config.Index, s.id, partition)
	if err != nil || row.InTier == inTier {
		return err
	}
	return s.CommitIn(ctx, generation, layout.AppendInTier(nil, partition, inTier))
}

// ReadInOrder implements tier.Shard.
func (s *shard) ReadInOrder(run *index.Run) (batches []byte, release func(), err error) {
	if run.Bytes >= smallRunBytes {
		return s.ReadRun(run)
	}
	_, rewritten, _, err := s.LastLogStart(run.Partition)
	if err != nil {
		return nil, nil, err
	}
	method := readExtents
	if rewritten && cleaner.MayBeJoined(run) {
		method = readRuns
	}
	batches, f, err := s.readForFetch(run, method)
	return batches, f.Release, err
}

// CommitIn implements tier.Shard.
func (s *shard) CommitIn(ctx context.Context, generation uint64, commands []byte) error {
	ctx, cancel := context.WithTimeout(ctx, removalTimeout)
	defer cancel()
	return s.proposeInAndWait(ctx, generation, commands)
}

// CommitSlice implements tier.Shard.
func (s *shard) CommitSlice(ctx context.Context, generation uint64, slice *layout.Slice) error {
	dated := *slice
	if !slice.HasEvents { // Events never expire.
		last, err := s.broker.config.Index.Runs(slice.Partition, slice.Last, 1, nil)
		if err == nil && len(last) > 0 {
			dated.WrittenAt, err = s.StoredAt(&last[0])
		}
		if err != nil {
			return err
		}
	}
	commands := record.AppendCommand(nil, kinds.CommandSlice, dated.Append(nil))
	return s.replaceRuns(ctx, slice.Partition, &cleaner.Rewrite{Generation: generation, Commands: commands}, nil)
}

// applySlice replaces runs with a cold one, unless they have changed since the leader read them. The slice
// might then have events that are redacted by now.
func (m *shardStateMachine) applySlice(e *replication.Committed, body []byte) error {
	slice, err := layout.ParseSlice(body)
	if err != nil {
		return err
	}
	b := m.shard.broker
	p := b.partitions.get(slice.Partition, m.shard)
	a, err := m.loadPartition(p)
	if err != nil || p.row.Dropped || slice.Last < p.row.LogStart || slice.Last >= a.endOffset {
		return err
	}
	outdated, size := false, p.beginResizing()
	err = cleaner.EachRun(b.config.Index, p.id, slice.First, slice.Last+1, func(replaced *index.Run) (bool, error) {
		if replaced.IsCold() {
			b.tier.OnRemoval(m.shard.id, p.id)
		} else if slice.HasEvents || b.takesLetters(p.id) {
			m.shard.eraser.OnRewrite(e.Index, replaced)
		}
		size.remove(replaced)
		outdated = replaced.Index > slice.Entry
		return !outdated, nil
	})
	slice.Entry = e.Index
	run := slice.Run()
	if err == nil {
		err = m.keepLowered(&run)
	}
	if err != nil || outdated || !m.batch.ReplaceRuns(run) {
		return err
	}
	slice.MaxTimestamp = run.MaxTimestamp
	m.batch.Put(m.shard.id, layout.SliceKey(&run), slice.Append(nil))
	floor := p.row.TimestampFloor
	m.putRow(p, e.Index, func(row *layout.PartitionRow) {
		row.TimestampFloor, row.InTier, row.ColdEnd = floor, true, max(row.ColdEnd, slice.Last+1)
		p.unchanged = min(p.unchanged, run.First)
	})
	size.finish(&run)
	m.rewrites = append(m.rewrites, appliedRun{p, run})
	b.cleaner.OnDrop()
	return nil
}

// applyInTier records whether the tier may have objects of a partition. Only a dropped one can leave the tier.
func (m *shardStateMachine) applyInTier(e *replication.Committed, body []byte) error {
	partition, inTier, err := layout.ParseInTier(body)
	if err != nil {
		return err
	}
	p := m.shard.broker.partitions.get(partition, m.shard)
	if _, err := m.loadPartition(p); err != nil || !inTier && !p.row.Dropped {
		return err
	}
	// No record changes, so the row keeps its entry. A newer one would make purges and removals wait for a snapshot.
	before := p.row
	m.putRow(p, cmp.Or(before.LastIndex, e.Index), func(row *layout.PartitionRow) {
		if row.TimestampFloor, row.InTier = before.TimestampFloor, inTier; !inTier {
			row.ColdEnd = 0
		}
	})
	return nil
}

// forgetSlices removes the rows of the slices that end before an offset. Call it before the log start moves.
func (m *shardStateMachine) forgetSlices(p *partitionState, before record.Offset) error {
	return cleaner.EachRun(m.shard.broker.config.Index, p.id, p.row.LogStart, min(before, p.row.ColdEnd), func(run *index.Run) (bool, error) {
		if run.Last < before {
			m.batch.Delete(m.shard.id, layout.SliceKey(run))
			m.shard.broker.tier.OnRemoval(m.shard.id, p.id)
		}
		return true, nil
	})
}

// sliceCommands implements snapshots.Shard.Commands. A running node waits for the tier, but one that is
// starting gives up, because nobody can ask it what it is waiting for.
func (s *shard) sliceCommands(slice *layout.Slice) (record.Footer, error) {
	ctx := context.Background()
	if s.broker.salvages {
		return s.broker.tier.SalvageCommands(ctx, &tier.Object{Shard: s.id, Slice: *slice})
	}
	if !s.broker.started.Load() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, removalTimeout)
		defer cancel()
	}
	return s.broker.tier.AwaitCommands(ctx, s.id, slice)
}
