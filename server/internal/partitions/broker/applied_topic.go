package broker

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sort"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/api/browse"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/events/tags"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// These bound how much a reader other than a fetch loads before it needs it.
const (
	minScanAheadBytes = 64 << 10
	maxScanAheadBytes = 4 << 20
)

// AppliedTopic returns this node's replica of an event-store topic, for reads that need no leader.
func (b *Broker) AppliedTopic(name string) (subscription.Topic, error) {
	topic, err := replicaFinder{b}.Topic(name)
	if err == nil && !topic.Options.EventStore {
		err = apierr.ErrNotEventStore
	}
	if err != nil {
		return nil, fmt.Errorf("topic %q: %w", name, err)
	}
	return appliedTopic{b, topic}, nil
}

// AppliedRecords is like AppliedTopic for any topic.
func (b *Broker) AppliedRecords(name string) (browse.Topic, error) {
	topic, err := replicaFinder{b}.Topic(name)
	if err != nil {
		return nil, fmt.Errorf("topic %q: %w", name, err)
	}
	return appliedTopic{b, topic}, nil
}

// An appliedTopic implements subscription.Topic and browse.Topic.
type appliedTopic struct {
	broker *Broker
	topic  *meta.Topic
}

func (t appliedTopic) ID() record.TopicID { return t.topic.ID }

func (t appliedTopic) Partitions() int { return len(t.topic.Partitions) }

func (t appliedTopic) state(partition int32) (*partitionState, error) {
	p, err := t.broker.lookupPartition(t.topic.Partitions[partition].Partition)
	if err != nil {
		return nil, fmt.Errorf("topic %q: %w", t.topic.Name, err)
	}
	return p.state, nil
}

func (t appliedTopic) Offsets(partition int32) (start, end record.Offset, err error) {
	p, err := t.state(partition)
	switch {
	case err != nil:
	case p.shard.isClosed():
		err = apierr.ErrShuttingDown
	case p.shard.group.Leader().Node < 0:
		err = fmt.Errorf("partition %d of topic %q: %w", partition, t.topic.Name, apierr.ErrLeaderNotAvailable)
	default:
		err = p.checkIndexed(t.topic)
	}
	if err != nil {
		return 0, 0, err
	}
	err = p.shard.machine.readComplete(func() error {
		start, end, err = p.offsets()
		return err
	})
	return start, end, err
}

// read calls a function with a partition, and fails unless the index was complete meanwhile.
func (t appliedTopic) read(partition int32, read func(*partitionState) error) error {
	p, err := t.state(partition)
	if err != nil {
		return err
	}
	return p.shard.machine.readComplete(func() error { return read(p) })
}

func (t appliedTopic) Versions(partition int32, key []byte, from int64, limit int, backward bool) (versions []index.StreamVersion, err error) {
	err = t.read(partition, func(p *partitionState) error {
		if versions, err = t.broker.config.Index.Versions(p.id, key, from, limit, backward); err != nil {
			return fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		return nil
	})
	return versions, err
}

func (t appliedTopic) FindVersions(partition int32, queries []index.VersionQuery) error {
	return t.read(partition, func(p *partitionState) error {
		if err := t.broker.config.Index.FindVersions(p.id, queries); err != nil {
			return fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		return nil
	})
}

func (t appliedTopic) StreamStart(partition int32, key []byte) (int64, int64, error) {
	var start layout.StreamStart
	err := t.read(partition, func(p *partitionState) (err error) {
		start, err = p.streamStart(key)
		return err
	})
	return start.Start, start.Erased, err
}

func (t appliedTopic) IndexesTags() bool { return t.topic.Options.Tags }

func (t appliedTopic) SeekTags(partition int32, search func(tags.Seeker) error) error {
	return t.read(partition, func(p *partitionState) error {
		cursor := t.broker.config.Index.Tags(p.id)
		defer cursor.Close()
		return search(cursor.Seek)
	})
}

func (t appliedTopic) Prefetch(ctx context.Context, places iter.Seq2[int32, record.Offset]) {
	if !t.topic.Options.Tiered {
		return
	}
	prefetchAll(ctx, func(yield func(*partitionState, record.Offset) bool) {
		places(func(partition int32, offset record.Offset) bool {
			p, err := t.state(partition)
			return err == nil && yield(p, offset)
		})
	})
}

func (t appliedTopic) Scan(ctx context.Context, partition int32, from, to record.Offset, visit func(*subscription.Event) bool) error {
	page := pageTopic{appliedTopic: t}
	defer page.last.Close()
	return page.Scan(ctx, partition, from, to, visit)
}

func (t appliedTopic) ForPage() (subscription.Topic, func()) {
	page := &pageTopic{appliedTopic: t}
	return page, page.last.Close
}

// A pageTopic keeps the last run from one scan to the next. Each scan still asks the index, so it never
// gets a run that an erasure has replaced.
type pageTopic struct {
	appliedTopic

	last heldRun
}

func (t *pageTopic) Scan(ctx context.Context, partition int32, from, to record.Offset, visit func(*subscription.Event) bool) error {
	return t.read(partition, func(p *partitionState) error { return t.scan(ctx, p, partition, from, to, visit) })
}

func (t *pageTopic) scan(ctx context.Context, p *partitionState, partition int32, from, to record.Offset, visit func(*subscription.Event) bool) error {
	var e subscription.Event
	visitBatch := func(_ *index.Run, batch record.Batch) (bool, error) {
		if batch.LastOffset() < from || batch.IsControl() {
			return true, nil
		}
		e.Transactional, e.Producer, e.LogAppendTime = batch.IsTransactional(), batch.ProducerID(), batch.IsLogAppendTime()
		for rec, err := range t.broker.decompressor.borrowRecords(batch) {
			if err != nil {
				return false, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
			}
			e.Partition, e.Offset, e.Timestamp = partition, batch.Offset(&rec), batch.Timestamp(&rec)
			e.Key, e.Value, e.Headers = rec.Key, rec.Value, rec.Headers
			if e.Offset >= to || e.Offset >= from && !visit(&e) {
				return false, nil
			}
		}
		return batch.LastOffset()+1 < to, nil
	}
	// Many scans end early, so the read-ahead starts small and doubles.
	for most, bytes := 2*maxRunsPerLookup, minScanAheadBytes; from < to; most, bytes = min(2*most, maxSmallRunsPerLookup), min(2*bytes, maxScanAheadBytes) {
		limit := index.RunLimit{Least: 1, Most: int(min(to-from, record.Offset(most))), Bytes: bytes}
		runs, err := t.broker.config.Index.RunsUpTo(p.id, from, limit, nil)
		if err != nil {
			return fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		if len(runs) == 0 && !t.topic.Options.EventStore {
			return nil // Retention or compaction has removed the rest.
		}
		if len(runs) == 0 {
			// The topic is being deleted. Without an error, the reader would skip these offsets.
			return fmt.Errorf("partition %d has no batch at offset %d: %w", p.id, from, apierr.ErrStorage)
		}
		wanted := runs[:sort.Search(len(runs), func(i int) bool { return runs[i].First >= to })]
		if len(wanted) > 0 && t.last.is(&wanted[0]) {
			wanted = wanted[1:]
		}
		p.shard.entries.Announce(wanted, bytes)
		for i := 0; i < len(runs) && from < to; i++ {
			if more, err := t.last.visit(ctx, p, &runs[i], span{from: from, to: to}, visitBatch); err != nil || !more {
				return err
			}
			from = max(from, runs[i].Last+1) // A run that has moved may cover the next ones.
		}
	}
	return nil
}

func (t appliedTopic) OffsetAt(ctx context.Context, partition int32, timestamp int64) (record.Offset, error) {
	start, offset, err := t.Offsets(partition)
	if err != nil {
		return 0, err
	}
	err = t.read(partition, func(p *partitionState) error {
		found, err := p.offsetAtTime(ctx, start, timestamp)
		if found.Offset >= 0 {
			offset = found.Offset
		}
		return err
	})
	return offset, err
}

func (t appliedTopic) Outcome(partition int32, producer int64, offset record.Offset) (outcome browse.Outcome, err error) {
	err = t.read(partition, func(p *partitionState) error {
		known := p.knownTransactions()
		if first, open := known.openAt(producer); open && first <= offset {
			outcome = browse.Open
			return nil
		}
		aborted, err := t.broker.abortedBetween(p, known, offset, offset+1)
		if errors.Is(err, errForgotten) {
			return fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		outcome = browse.Committed
		if slices.ContainsFunc(aborted, func(a AbortedTransaction) bool { return a.ProducerID == producer }) {
			outcome = browse.Aborted
		}
		return err
	})
	return outcome, err
}

func (t appliedTopic) Await(ctx context.Context, ends []subscription.End) {
	w := newDelayedFetch(len(ends), 1)
	defer w.unwatchPartitions()
	for _, end := range ends {
		p, err := t.state(end.Partition)
		if err != nil {
			return // The next read reports it.
		}
		p.shard.group.WatchCommits()
		p.mu.Lock()
		changed := !p.loaded || p.row.Dropped || p.highWatermark != end.Offset
		w.watchPartition(p)
		p.mu.Unlock()
		if changed {
			return
		}
	}
	select {
	case <-w.signal:
	case <-ctx.Done():
	}
}
