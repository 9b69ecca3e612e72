package group

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/rows"
)

// Offsets that a producer commits in a transaction are kept beside the group's own until the transaction ends: then they take the place of
// these, or are forgotten. Meanwhile a member that needs stable offsets has to wait for them.

// A TransactionalCommit stores offsets that count when the producer's transaction is committed. The response is that of OffsetCommit.
type TransactionalCommit struct {
	OffsetCommit
	ProducerID  int64
	Transaction uint64 // its number, as the transaction coordinator counts
}

// EndTransaction ends a producer's transaction in a group. Sent twice, it changes nothing more. The response is nil.
type EndTransaction struct {
	Group       string
	ProducerID  int64
	Transaction uint64
	Commit      bool
}

func (*TransactionalCommit) isRequest() {}
func (*EndTransaction) isRequest()      {}

// pendingOffsets are what one transaction has committed to a group so far. They are replicated and immutable.
type pendingOffsets struct {
	transaction uint64
	committedMs int64
	topics      []CommitTopic
	// ranks orders the offsets that several open transactions have for one partition: the higher
	// rank came later in the log. An offset without a competitor has rank 0 and is not listed.
	ranks map[topicPartition]uint64
}

type topicPartition struct {
	topic string
	index int32
}

// all yields the transaction's offsets in the order of their encoding.
func (p *pendingOffsets) all(yield func(topicPartition, CommitPartition) bool) {
	for _, topic := range p.topics {
		for _, c := range topic.Partitions {
			if !yield(topicPartition{topic.Name, c.Index}, c) {
				return
			}
		}
	}
}

// commitPending checks a commit as one without a transaction, but that a producer need not say which member consumes for it.
func (m *StateMachine) commitPending(now time.Time, r *TransactionalCommit) (*CommitResult, error) {
	if err := m.checkDisplayOnly(&r.OffsetCommit); err != nil {
		return nil, err
	}
	if r.Generation >= 0 || r.MemberID != "" || r.InstanceID != "" {
		// During a rebalance, the producer may still commit what the member has consumed: the next owner waits for the transaction's end.
		if err := m.checkCommit(&r.OffsetCommit); err != nil && !errors.Is(err, ErrRebalanceInProgress) {
			return nil, err
		}
	} else if m.groups[r.Group] == nil {
		if err := m.checkNewGroup(r.Group); err != nil {
			return nil, err
		}
	}
	result, accepted := m.checkOffsets(&r.OffsetCommit)
	if len(accepted) == 0 {
		return result, nil
	}
	p := &pendingOffsets{transaction: r.Transaction, committedMs: m.config.Date(now), topics: accepted}
	entry := appendPendingRecord(nil, r.Group, r.ProducerID, p)
	if len(entry) > m.config.MaxGroupBytes {
		return nil, ErrGroupTooLarge
	}
	m.addRecords(entry)
	return result, nil
}

// endTransaction has the record written even if nothing is pending as far as this node knows: a commit may be under way.
func (m *StateMachine) endTransaction(r *EndTransaction) {
	commit := byte(0)
	if r.Commit {
		commit = 1
	}
	entry := rows.AppendString([]byte{recordEndTransaction}, r.Group)
	entry = binary.AppendVarint(entry, r.ProducerID)
	entry = binary.AppendUvarint(entry, r.Transaction)
	m.addRecords(append(entry, commit))
}

func appendPendingRecord(dst []byte, group string, producerID int64, p *pendingOffsets) []byte {
	dst = rows.AppendString(append(dst, recordPendingOffsets), group)
	return appendPending(binary.AppendVarint(dst, producerID), p)
}

func appendPending(dst []byte, p *pendingOffsets) []byte {
	dst = binary.AppendUvarint(dst, p.transaction)
	dst = binary.AppendVarint(dst, p.committedMs)
	dst = appendTopics(dst, p.topics)
	if len(p.ranks) > 0 {
		for at := range p.all {
			dst = binary.AppendUvarint(dst, p.ranks[at])
		}
	}
	return dst
}

// pendingRow reads the value of a row, which unlike a record may end in the offsets' ranks.
func (d *decoder) pendingRow() *pendingOffsets {
	p := d.pending()
	if d.Err() == nil && len(d.Remaining()) > 0 {
		for at := range p.all {
			p.setRank(at, d.Uint())
		}
	}
	return p
}

func (p *pendingOffsets) setRank(at topicPartition, rank uint64) {
	if rank <= p.ranks[at] {
		return
	}
	if p.ranks == nil {
		p.ranks = map[topicPartition]uint64{}
	}
	p.ranks[at] = rank
}

func (d *decoder) pending() *pendingOffsets {
	p := &pendingOffsets{transaction: d.Uint(), committedMs: d.Int()}
	for range d.Count(2) {
		topic := CommitTopic{Name: d.String()}
		for range d.Count(5) {
			if d.Err() != nil {
				return p
			}
			o := CommitPartition{Index: d.int32(), Number: record.Partition(d.Number(1<<32 - 1)), Offset: record.Offset(d.Int()), LeaderEpoch: d.int32()}
			o.Metadata = d.String()
			topic.Partitions = append(topic.Partitions, o)
		}
		p.topics = append(p.topics, topic)
	}
	return p
}

func pendingKey(group string, producerID int64) []byte {
	return binary.BigEndian.AppendUint64(rows.AppendString([]byte{rowPending}, group), uint64(producerID))
}

func (m *StateMachine) replayPending(d *decoder, id string, changed func(key, value []byte)) error {
	producerID := d.Int()
	p := d.pending()
	if err := d.Finish(); err != nil {
		return err
	}
	e := m.entry(id)
	if m.config.OffsetsInLogOrder() {
		e.rankLast(producerID, p)
	}
	if before := e.pending[producerID]; before != nil && before.transaction == p.transaction {
		for at := range before.all {
			p.setRank(at, before.ranks[at])
		}
		p.topics = mergeTopics(before.topics, p.topics)
	}
	e.setPending(producerID, p)
	changed(pendingKey(id, producerID), appendPending(nil, p))
	return nil
}

// rankLast ranks the offsets of p after those that other open transactions have for the same partitions.
func (g *group) rankLast(producerID int64, p *pendingOffsets) {
	for id, other := range g.pending {
		if id == producerID {
			continue
		}
		for at := range p.all {
			if other.has(at.topic, at.index) {
				p.setRank(at, other.ranks[at]+1)
			}
		}
	}
}

func (g *group) setPending(producerID int64, p *pendingOffsets) {
	if g.pending == nil {
		g.pending = map[int64]*pendingOffsets{}
	}
	g.pending[producerID] = p
}

// mergeTopics returns all offsets of both, those of newer where both have one.
func mergeTopics(older, newer []CommitTopic) []CommitTopic {
	merged := slices.Clone(older)
	for _, topic := range newer {
		i := slices.IndexFunc(merged, func(t CommitTopic) bool { return t.Name == topic.Name })
		if i < 0 {
			merged = append(merged, topic)
			continue
		}
		replaced := func(p CommitPartition) bool {
			return slices.ContainsFunc(topic.Partitions, func(n CommitPartition) bool { return n.Index == p.Index })
		}
		merged[i].Partitions = append(slices.DeleteFunc(slices.Clone(merged[i].Partitions), replaced), topic.Partitions...)
	}
	return merged
}

func (m *StateMachine) replayEnd(d *decoder, id string, changed func(key, value []byte)) error {
	producerID, number, commit := d.Int(), d.Uint(), d.Byte() != 0
	if err := d.Finish(); err != nil {
		return err
	}
	e := m.groups[id]
	if e == nil {
		return nil
	}
	p := e.pending[producerID]
	if p == nil || number != 0 && p.transaction != number {
		return nil
	}
	delete(e.pending, producerID)
	changed(pendingKey(id, producerID), nil)
	if commit {
		// A commit removes the pending offsets that precede it in the log, so what is left of p is
		// newer than the group's offsets. Entries of earlier feature levels compare timestamps.
		byDate := !m.config.OffsetsInLogOrder()
		for at, c := range p.all {
			if now := e.offsets[at.topic][at.index]; now != nil && (byDate && now.committedMs > p.committedMs || now.number > c.Number) {
				continue // It was committed later, or for a newer topic of the same name.
			}
			o := &storedOffset{number: c.Number, offset: c.Offset, leaderEpoch: c.LeaderEpoch, metadata: c.Metadata, committedMs: p.committedMs, expiresMs: -1}
			e.setOffset(at.topic, at.index, o)
			e.forgetPending(id, at, p.ranks[at], changed)
			changed(offsetKey(id, at.topic, at.index), appendOffset(nil, o))
		}
	}
	m.removeIfEmpty(id, e)
	return nil
}

// forgetPending removes a partition's offsets below a rank from the open transactions, because a
// later offset was committed or the offset was deleted.
func (g *group) forgetPending(id string, at topicPartition, below uint64, changed func(key, value []byte)) {
	for producerID, p := range g.pending {
		if p.ranks[at] >= below || !p.has(at.topic, at.index) {
			continue
		}
		next := &pendingOffsets{transaction: p.transaction, committedMs: p.committedMs, ranks: maps.Clone(p.ranks)}
		delete(next.ranks, at)
		for _, t := range p.topics {
			if t.Name == at.topic {
				t.Partitions = slices.DeleteFunc(slices.Clone(t.Partitions), func(c CommitPartition) bool { return c.Index == at.index })
			}
			next.topics = append(next.topics, t)
		}
		g.pending[producerID] = next
		changed(pendingKey(id, producerID), appendPending(nil, next))
	}
}

func (p *pendingOffsets) has(topic string, index int32) bool {
	return slices.ContainsFunc(p.topics, func(t CommitTopic) bool {
		return t.Name == topic && slices.ContainsFunc(t.Partitions, func(c CommitPartition) bool { return c.Index == index })
	})
}

// isPending reports whether a transaction that has not ended has committed an offset of a partition.
func (g *group) isPending(topic string, index int32) bool {
	for _, p := range g.pending {
		if p.has(topic, index) {
			return true
		}
	}
	return false
}

// pendingRows calls visit for the rows of offsets in transactions.
func (g *group) pendingRows(id string, visit func(key, value []byte) error) error {
	for _, producerID := range slices.Sorted(maps.Keys(g.pending)) {
		if err := visit(pendingKey(id, producerID), appendPending(nil, g.pending[producerID])); err != nil {
			return fmt.Errorf("group %s: %w", id, err)
		}
	}
	return nil
}
