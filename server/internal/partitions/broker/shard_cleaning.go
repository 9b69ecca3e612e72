package broker

import (
	"context"
	"errors"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
	"github.com/stela-db/stela/server/internal/partitions/layout"
	"github.com/stela-db/stela/server/internal/partitions/producers"
)

const (
	// removalBatch is how many partitions or producers one proposal removes.
	removalBatch = 512
	// removalTimeout bounds the wait for one such proposal.
	removalTimeout = 10 * time.Second
	// minCleanerRate, in bytes a second, keeps a mistyped config from stopping compaction.
	minCleanerRate = 64 << 10
)

// cleanerShards returns the data shards as the cleaner sees them.
func (b *Broker) cleanerShards() []cleaner.Shard {
	var shards []cleaner.Shard
	for _, s := range b.dataShards() {
		shards = append(shards, s)
	}
	return shards
}

// CompactionStats returns what this node has compacted since its start.
func (b *Broker) CompactionStats() cleaner.CompactionStats { return b.compactor.Stats() }

func (b *Broker) compactorConfig() cleaner.CompactorConfig {
	return cleaner.CompactorConfig{
		Log: b.config.Log, Index: b.config.Index, Clock: b.clock, Shards: b.cleanerShards, View: b.View, Logger: b.logger,
		Records: b.decompressor.records, Codecs: &b.decompressor.codecs, Interval: b.config.Limits.CompactionInterval,
		BytesPerSecond: b.cleanerRate, MaxEntryBytes: b.config.Limits.MaxEntryBytes, OnRewrite: b.cleaner.OnDrop,
		RelocationDistance: b.config.Limits.RelocationDistance,
		IngestedBytes:      b.ingestedBytes,
		Pressure:           func(ctx context.Context) log.Pressure { return b.diskSpace.Pressure(ctx) }, // It is created later.
		IsUploading:        func(p record.Partition) bool { return b.tier.IsUploading(p) },              // So is the tier.
		PauseCleaner:       b.cleaner.Pause,
	}
}

// ingestedBytes returns what was written to the log since the start, without rewrites.
func (b *Broker) ingestedBytes() int64 {
	return b.config.Log.Stats().BytesWritten - b.rewrittenBytes.Load()
}

// cleanerRate returns how many bytes a second the compactor may read and write.
func (b *Broker) cleanerRate() float64 {
	rate, err := strconv.ParseFloat(strings.TrimSpace(b.View().BrokerValue(meta.KeyCleanerRate)), 64)
	if err == nil && rate > 0 {
		return max(rate, minCleanerRate)
	}
	return math.MaxFloat64
}

func (b *Broker) newCleaner() *cleaner.Cleaner {
	return cleaner.New(cleaner.Config{
		Log: b.config.Log, Index: b.config.Index, Replication: b.config.Replication, Clock: b.clock, View: b.View, Logger: b.logger,
		Shards: b.cleanerShards, IsCompacting: func(p record.Partition) bool { return b.compactor.IsCompacting(p) }, ScanLocal: b.scanLocal,
		RetentionInterval: b.config.Limits.RetentionInterval, ProducerExpiry: b.producerExpiry, MaxCatchUpBytes: b.config.Limits.MaxCatchUpBytes,
	})
}

// producerExpiry returns how long an idempotent producer may be idle: what the node was started with, unless it was altered since.
func (b *Broker) producerExpiry() time.Duration {
	if altered, ok := b.View().AlteredNumber(meta.KeyProducerExpirationMs); ok {
		return time.Duration(altered) * time.Millisecond
	}
	return b.config.Limits.ProducerExpiry
}

// ID implements cleaner.Shard.
func (s *shard) ID() record.Shard { return s.id }

// Generation implements cleaner.Shard.
func (s *shard) Generation() (uint64, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.generation, s.leading && !s.closed
}

// ConfirmedView implements cleaner.Shard.
func (s *shard) ConfirmedView(ctx context.Context) (*meta.View, error) {
	return s.broker.controller.ConfirmedView(ctx)
}

// Offsets implements cleaner.Shard.
func (s *shard) Offsets(partition record.Partition) (start, end record.Offset, err error) {
	return s.broker.partitions.get(partition, s).offsets()
}

// LastLogStart implements cleaner.Shard.
func (s *shard) LastLogStart(partition record.Partition) (record.Offset, bool, record.Index, error) {
	p := s.broker.partitions.get(partition, s)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.load(); err != nil && !errors.Is(err, apierr.ErrUnknownTopicOrPartition) {
		return 0, false, 0, err
	}
	return p.row.LocalStart(), p.row.Rewritten, p.row.LastIndex, nil
}

// TakeAppended implements cleaner.Shard.
func (s *shard) TakeAppended(partition record.Partition) (appended cleaner.Appended) {
	p := s.broker.partitions.get(partition, s)
	p.mu.Lock()
	defer p.mu.Unlock()
	appended, p.appended = p.appended, cleaner.Appended{}
	return appended
}

// AdvanceLogStarts implements cleaner.Shard.
func (s *shard) AdvanceLogStarts(ctx context.Context, starts []cleaner.LogStart) error {
	return proposeRemovals(ctx, s, starts, func(commands []byte, start cleaner.LogStart) []byte {
		return layout.AppendLogStart(commands, start.Partition, start.Offset)
	})
}

// DropPartitions implements cleaner.Shard.
func (s *shard) DropPartitions(ctx context.Context, isDeleted func(record.Partition) bool) error {
	var deleted []record.Partition
	rows, scanError := s.broker.config.Index.Scan(s.id, []byte{kinds.RowPartition})
	for key, value := range rows {
		row, err := layout.ParsePartitionRow(value)
		if id, ok := layout.ParsePartitionKey(key); ok && err == nil && !row.Dropped && isDeleted(id) {
			deleted = append(deleted, id)
		}
	}
	if err := scanError(); err != nil {
		return err
	}
	return proposeRemovals(ctx, s, deleted, layout.AppendDrop)
}

// ExpireProducers implements cleaner.Shard.
func (s *shard) ExpireProducers(ctx context.Context, since int64) error {
	type idleProducer struct {
		key  producers.Key
		last int64
	}
	var idle []idleProducer
	rows, scanError := s.broker.config.Index.Scan(s.id, []byte{kinds.RowProducer})
	for key, value := range rows {
		state, err := producers.ParseState(value)
		if k, ok := producers.ParseKey(key); ok && err == nil && state.Time < since {
			idle = append(idle, idleProducer{k, state.Time})
		}
	}
	if err := scanError(); err != nil {
		return err
	}
	return proposeRemovals(ctx, s, idle, func(commands []byte, p idleProducer) []byte {
		return producers.AppendExpire(commands, p.key, p.last)
	})
}

// proposeRemovals proposes a command for each item, some hundreds at a time, and waits until they are applied.
func proposeRemovals[T any](ctx context.Context, s *shard, items []T, appendCommand func([]byte, T) []byte) error {
	for len(items) > 0 {
		n := min(len(items), removalBatch)
		var commands []byte
		for _, item := range items[:n] {
			commands = appendCommand(commands, item)
		}
		items = items[n:]
		if err := s.Commit(ctx, commands); err != nil {
			return err
		}
	}
	return nil
}

// Commit proposes the commands of a background job, and waits for a bounded time until they are applied.
func (s *shard) Commit(ctx context.Context, commands []byte) error {
	bounded, cancel := context.WithTimeout(ctx, removalTimeout)
	defer cancel()
	return s.proposeAndWait(bounded, commands)
}

// TryLockState implements cleaner.Shard.
func (s *shard) TryLockState() (unlock func(), ok bool) {
	select {
	case s.machine.restoreLock <- struct{}{}:
	default:
		return nil, false
	}
	unlock = func() { <-s.machine.restoreLock }
	if s.machine.incomplete { // missing runs would look like records that have moved
		unlock()
		return nil, false
	}
	return unlock, true
}

// IsApplying implements cleaner.Shard.
func (s *shard) IsApplying(segment int64) bool {
	return s.machine.currentSegment.number.Load() == segment
}

// Applied implements cleaner.Shard.
func (s *shard) Applied() record.Index { return s.machine.Applied() }

// ForgetSegment implements cleaner.Shard.
func (s *shard) ForgetSegment(segment int64) error {
	return s.machine.updateIndex(func(b *index.Batch) { b.PutSegment(s.id, segment, nil) })
}
