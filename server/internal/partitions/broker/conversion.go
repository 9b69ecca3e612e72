package broker

import (
	"context"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
	"github.com/stela-db/stela/server/internal/events/conversion"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// conversionEntryBytes bounds the runs that a conversion joins. Larger entries convert faster, but
// a reader of one event reads its whole run.
const conversionEntryBytes = 256 << 10

// errConverting is retriable for every client, and says that nothing was stored.
var errConverting = fmt.Errorf("the partition's records are being indexed, because its topic has become an event store: %w", apierr.ErrLeaderNotAvailable)

// IsUnused reports whether no partition of an ordinary topic has ever had a record, as their leaders see it.
func (b *Broker) IsUnused(ctx context.Context, name string) (bool, error) {
	topic := b.View().TopicByName(name)
	if topic == nil {
		return false, apierr.ErrUnknownTopicOrPartition
	}
	return b.converter.IsUnused(ctx, topic)
}

func (b *Broker) converterConfig() conversion.Config {
	return conversion.Config{
		Node: b.config.Node, Transport: b.config.Replication, Index: b.config.Index, View: b.View, Records: b.decompressor.records,
		EntryBytes: min(b.config.Limits.MaxEntryBytes, conversionEntryBytes), MaxRunBytes: b.config.Limits.MaxBatchBytes, Logger: b.logger,
		Shard: func(id record.Shard) conversion.Shard {
			if s := b.shard(id); s != nil {
				return convertingShard{s}
			}
			return nil
		},
	}
}

// checkIndexed returns an error while the topic is an event store and older records of the
// partition lack their versions. It then makes sure that the leader works on them.
func (p *partitionState) checkIndexed(topic *meta.Topic) error {
	if !topic.IsConverted() || p.indexed.Load() {
		return nil
	}
	if _, _, err := p.offsets(); err != nil || p.indexed.Load() { // It may not have been loaded.
		return err
	}
	if _, _, err := p.leadership(); err != nil {
		return err
	}
	p.shard.broker.converter.Resume(p.id)
	return errConverting
}

// checkMovable returns an error if a copy of a run of events would lack their versions: the run is
// not indexed yet, or was looked up before it was.
func (s *shard) checkMovable(run *index.Run) error {
	topic, _ := s.broker.View().Partition(run.Partition)
	if topic == nil || !topic.IsConverted() {
		return nil
	}
	if err := s.broker.partitions.get(run.Partition, s).checkIndexed(topic); err != nil {
		return fmt.Errorf("%w: %w", apierr.ErrNotLeader, err) // The cleaner leaves it to its next pass.
	}
	runs, err := s.broker.config.Index.Runs(run.Partition, run.First, 1, nil)
	if err == nil && (len(runs) == 0 || runs[0].Index != run.Index) {
		return fmt.Errorf("%w: %w", apierr.ErrNotLeader, errMoved)
	}
	return err
}

// noteConversion copies the row's state of the conversion to the fields that are read without a
// lock. They are never reset, since a conversion cannot be undone. The caller holds mu.
func (p *partitionState) noteConversion() {
	if p.row.Converted {
		p.converted.Store(true)
		p.indexed.Store(p.row.Indexed())
	}
}

// A convertingShard implements conversion.Shard.
type convertingShard struct{ *shard }

func (s convertingShard) Leader() int32 { return s.group.Leader().Node }

func (s convertingShard) Closed() bool { return s.isClosed() }

// ReadAppendTimes uses the time of the run's entry. A gathered run may have been copied long after its
// batches were appended, so there their own timestamps are the best that is known.
func (s convertingShard) ReadAppendTimes(run *index.Run) (commands []byte, err error) {
	tail, f, err := s.readTail(run)
	if err != nil {
		return nil, err
	}
	defer f.Release()
	footer, err := record.ParseFooter(tail)
	if err != nil {
		return nil, fmt.Errorf("entry %d: %w", run.Index, err)
	}
	stamp, err := layout.StampOf(footer)
	if err != nil {
		return nil, fmt.Errorf("entry %d: %w", run.Index, err)
	}
	if _, isCopy := layout.FindRewrite(footer); !isCopy || !cleaner.MayBeJoined(run) || footer.BatchCount() == 0 {
		return layout.AppendTime{First: run.First, Time: stamp.Time}.Append(nil), nil
	}
	for i := range footer.BatchCount() {
		row, at := footer.Batch(i), stamp.Time
		if row.MaxTimestamp >= 0 {
			at = min(at, row.MaxTimestamp)
		}
		commands = layout.AppendTime{First: row.BaseOffset, Time: at}.Append(commands)
	}
	return commands, nil
}

func (s convertingShard) BeginConversion(ctx context.Context, partition record.Partition) error {
	// From now on the sequencer rejects batches that were checked as those of an ordinary topic, so
	// none follows the command in the log.
	s.broker.partitions.get(partition, s.shard).converted.Store(true)
	return s.proposeAndWait(ctx, layout.Conversion{Partition: partition, Step: layout.BeginConversion}.Append(nil))
}

func (s convertingShard) IndexRuns(ctx context.Context, r *cleaner.Rewrite) error {
	if err := s.broker.diskSpace.Reserve(s.broker.clock.Now(), r.Bytes()); err != nil {
		return err
	}
	return s.Rewrite(ctx, r)
}

func (s convertingShard) FinishConversion(ctx context.Context, partition record.Partition) error {
	return s.proposeAndWait(ctx, layout.Conversion{Partition: partition, Step: layout.FinishConversion}.Append(nil))
}

// applyConversion applies the beginning or the end of a partition's conversion.
func (m *shardStateMachine) applyConversion(e *replication.Committed, body []byte) error {
	c, err := layout.ParseConversion(body)
	if err != nil {
		return err
	}
	p := m.shard.broker.partitions.get(c.Partition, m.shard)
	if _, err := m.loadPartition(p); err != nil || p.row.Dropped {
		return err
	}
	floor := p.row.TimestampFloor
	m.putRow(p, e.Index, func(row *layout.PartitionRow) {
		row.TimestampFloor = floor
		switch {
		case c.Step == layout.BeginConversion && !row.Converted:
			row.Converted, row.Indexing, row.NextToIndex = true, true, row.LogStart
		case c.Step == layout.FinishConversion:
			row.Indexing = false
		}
		p.noteConversion()
	})
	return nil
}

// allowsRewrite reports whether a rewrite is safe for a partition that may be converted, and
// whether it is a step of the conversion. A cleaner that took the partition for an ordinary one
// would drop events or their versions. Its rewrites are told by their lack of append times.
func allowsRewrite(row *layout.PartitionRow, footer record.Footer) (allowed, indexes bool, err error) {
	if !row.Converted {
		return true, false, nil
	}
	for command := range footer.Commands() {
		switch command.Kind {
		case kinds.CommandConvert:
			c, err := layout.ParseConversion(command.Body)
			return row.Indexing && c.From == row.NextToIndex, true, err
		case kinds.CommandAppendTime:
			return !row.Indexing, false, nil
		}
	}
	return false, false, nil
}

// applyNewVersions applies the versions in a rewrite of the conversion.
func (m *shardStateMachine) applyNewVersions(footer record.Footer) error {
	for command := range footer.Commands() {
		if command.Kind == kinds.CommandVersions {
			if err := m.applyVersions(command.Body); err != nil {
				return err
			}
		}
	}
	return nil
}
