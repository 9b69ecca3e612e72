package broker

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// A Partition is a handle of one partition, with its topic as it was when the handle was made. Requests for a deleted topic
// fail with ErrUnknownTopicOrPartition.
type Partition struct {
	state  *partitionState
	number int32
	topic  *meta.Topic
}

// ID returns the cluster-wide number.
func (p *Partition) ID() record.Partition { return p.state.id }

// Number returns the number within the topic.
func (p *Partition) Number() int32 { return p.number }

// Topic returns the topic as it was when the handle was made.
func (p *Partition) Topic() *meta.Topic { return p.topic }

// HighWatermark returns the offset after the last record that is committed and applied here.
func (p *Partition) HighWatermark() (record.Offset, error) {
	_, next, err := p.state.offsets()
	return next, err
}

// LogStart returns the first offset that is retained.
func (p *Partition) LogStart() (record.Offset, error) {
	start, _, err := p.state.offsets()
	return start, err
}

// recentRuns is how many of a partition's newest runs are kept in memory at most. When there are as many, the older half is dropped.
const recentRuns = 8

// A partitionState is what a node keeps in memory of a partition that was touched. It is filled from the index on first
// use.
type partitionState struct {
	id     record.Partition
	shard  *shard
	handle atomic.Pointer[Partition] // the last one given out
	// dropped: as row.dropped, for those who do not hold mu.
	dropped atomic.Bool
	// converted makes the sequencer reject batches that were checked as those of an ordinary topic,
	// and indexed says that the conversion to an event store is complete. See conversion.go.
	converted, indexed atomic.Bool
	// queuedForRepartition counts the batches of this partition's producers that wait at the repartitioner.
	queuedForRepartition atomic.Int32
	sparseReads          sparseReads

	mu                 sync.Mutex // guards the fields up to waiters: what is applied
	loaded             bool
	row                layout.PartitionRow
	highWatermark      record.Offset
	recent             []index.Run      // the newest runs, oldest first
	size               *partitionSize   // nil until somebody asks for it
	unchanged          record.Offset    // see shard.TakeUnchanged
	appended           cleaner.Appended // see shard.TakeAppended
	waiters            waiterList
	wakes              uint32                      // counts the calls of partitionTable.wake
	transactions       *partitionTransactions      // nil: there was none
	verified           map[int64]*verifiedProducer // whose transaction may begin here, by producer id
	verifiedGeneration uint64                      // in which all of them were verified

	applying   appliedPartition  // the state machine's alone
	sequencing sequencePartition // the sequencer's alone
}

// offsets returns where the partition's log begins and ends.
func (p *partitionState) offsets() (start, next record.Offset, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.load(); err != nil {
		return -1, -1, err
	}
	return p.row.LogStart, p.highWatermark, nil
}

// load fills the applied side from the index, once. The caller holds mu. A dropped partition is
// ErrUnknownTopicOrPartition.
func (p *partitionState) load() error {
	if !p.loaded {
		if err := p.readIndex(); err != nil {
			return fmt.Errorf("partition %d: %w: %w", p.id, apierr.ErrStorage, err)
		}
		p.loaded = true
	}
	if p.row.Dropped {
		return fmt.Errorf("partition %d was deleted: %w", p.id, apierr.ErrUnknownTopicOrPartition)
	}
	return nil
}

func (p *partitionState) readIndex() error {
	db := p.shard.broker.config.Index
	var err error
	if p.row, err = layout.ReadPartitionRow(db, p.shard.id, p.id); err != nil {
		return err
	}
	last, ok, err := db.LastRun(p.id)
	if err != nil {
		return err
	}
	p.dropped.Store(p.row.Dropped)
	p.noteConversion()
	if p.transactions = nil; p.row.Transactional && !p.row.Dropped {
		if p.transactions, err = readTransactions(db, p.shard.id, p.id); err != nil {
			return err
		}
	}
	p.highWatermark = p.row.HighWatermark
	p.recent = p.recent[:0]
	if ok && !p.row.Dropped {
		p.highWatermark = max(p.highWatermark, last.Last+1)
		p.recent = append(p.recent, last)
	}
	return nil
}

// invalidate makes the next use read everything from the index again, which is being replaced.
func (p *partitionState) invalidate() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.loaded, p.recent, p.size, p.appended = false, nil, nil, cleaner.Appended{}
	p.applying = appliedPartition{}
	p.waiters.completeAll()
}

// KnowsEpoch reports whether a client that sends this leader epoch knows one. Epochs are terms, which count from 1.
// Clients without one send -1, or 0 when they leave the field out.
func KnowsEpoch(epoch int32) bool { return epoch > 0 }

// checkLeaderEpoch compares the leader epoch that a client knows, if it does, with the real one.
func checkLeaderEpoch(clientEpoch int32, term record.Term) error {
	switch {
	case !KnowsEpoch(clientEpoch) || clientEpoch == term.Epoch():
		return nil
	case clientEpoch < term.Epoch():
		return fmt.Errorf("epoch %d, now it is %d: %w", clientEpoch, term.Epoch(), apierr.ErrFencedLeaderEpoch)
	}
	return fmt.Errorf("epoch %d, here it is %d: %w", clientEpoch, term.Epoch(), apierr.ErrUnknownLeaderEpoch)
}

// partitionTable holds the partitions that were touched.
type partitionTable struct {
	mu    sync.RWMutex // guards table, and changes of cache
	table map[record.Partition]*partitionState
	cache [partitionCacheSize]atomic.Pointer[partitionState] // a direct-mapped cache of table, by the last bits of the number, so that get needs no lock
}

// partitionCacheSize is a power of two. The numbers of a topic's partitions follow each other, so that few share a place.
const partitionCacheSize = 8 << 10

// find returns the state of a partition, or nil if it was not touched.
func (t *partitionTable) find(id record.Partition) *partitionState {
	cached := &t.cache[id%partitionCacheSize]
	if p := cached.Load(); p != nil && p.id == id {
		return p
	}
	t.mu.RLock()
	p := t.table[id]
	if p != nil {
		cached.Store(p)
	}
	t.mu.RUnlock()
	return p
}

// get returns the state of a partition, making it when it is not there.
func (t *partitionTable) get(id record.Partition, s *shard) *partitionState {
	p := t.find(id)
	if p != nil {
		return p
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if p = t.table[id]; p == nil {
		p = &partitionState{id: id, shard: s}
		p.waiters.init()
		t.table[id] = p
	}
	return p
}

// remove forgets a partition that was dropped. Whoever asks for it again learns that from the index.
func (t *partitionTable) remove(id record.Partition) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.table, id)
	t.cache[id%partitionCacheSize].Store(nil)
}

// inShard returns the touched partitions of one shard.
func (t *partitionTable) inShard(s *shard) []*partitionState {
	t.mu.RLock()
	defer t.mu.RUnlock()
	var list []*partitionState
	for _, p := range t.table {
		if p.shard == s {
			list = append(list, p)
		}
	}
	return list
}

// Partition returns a partition by its topic's name and its number there. One that does not exist is
// ErrUnknownTopicOrPartition, or ErrLeaderNotAvailable while this node may not know all topics yet.
func (b *Broker) Partition(topic string, partition int32) (*Partition, error) {
	t := b.View().TopicByName(topic)
	if t == nil {
		return nil, b.controller.NotFoundError(apierr.ErrUnknownTopicOrPartition)
	}
	return b.PartitionOf(t, partition)
}

// PartitionByID returns a partition by its topic's id and its number there. The errors are those of Partition, but an unknown
// id is meta.ErrUnknownTopicID.
func (b *Broker) PartitionByID(topic record.TopicID, partition int32) (*Partition, error) {
	t := b.View().TopicByID(topic)
	if t == nil {
		return nil, b.controller.NotFoundError(meta.ErrUnknownTopicID)
	}
	return b.PartitionOf(t, partition)
}

// PartitionOf returns a partition of a topic of a view, or ErrUnknownTopicOrPartition.
func (b *Broker) PartitionOf(topic *meta.Topic, partition int32) (*Partition, error) {
	if partition < 0 || int(partition) >= len(topic.Partitions) {
		return nil, b.controller.NotFoundError(apierr.ErrUnknownTopicOrPartition)
	}
	info := topic.Partitions[partition]
	s := b.shard(info.Shard)
	if s == nil {
		return nil, apierr.ErrLeaderNotAvailable
	}
	state := b.partitions.get(info.Partition, s)
	if h := state.handle.Load(); h != nil && h.topic == topic {
		return h, nil
	}
	h := &Partition{state: state, number: partition, topic: topic}
	state.handle.Store(h)
	return h, nil
}

// Leader returns the node that leads a partition, or -1, and the epoch of its leadership.
func (b *Broker) Leader(partition record.Partition) (node int32, epoch int32) {
	topic, number := b.View().Partition(partition)
	if topic == nil {
		return -1, -1
	}
	return b.ShardLeader(topic.Partitions[number].Shard)
}

// ShardLeader returns the node that leads a data shard, or -1, and the epoch of its leadership.
func (b *Broker) ShardLeader(id record.Shard) (node int32, epoch int32) {
	s := b.shard(id)
	if s == nil {
		return -1, -1
	}
	leader := s.group.Leader()
	return leader.Node, leader.Term.Epoch()
}

// lookupPartition returns the partition that another node names. One that this node does not know yet is
// ErrLeaderNotAvailable.
func (b *Broker) lookupPartition(id record.Partition) (*Partition, error) {
	view := b.View()
	topic, number := view.Partition(id)
	if topic == nil {
		if view.IsDeleted(id) {
			return nil, apierr.ErrUnknownTopicOrPartition
		}
		return nil, apierr.ErrLeaderNotAvailable
	}
	return b.PartitionOf(topic, number)
}
