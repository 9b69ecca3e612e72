package group

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/rows"
)

// The kinds of records. A record starts with its kind and the group's name. Numbers are varints, strings are prefixed with their length.
const (
	recordGroup          = 1  // the group's new members and assignments
	recordOffsets        = 2  // committed ms, expires ms, then topics: name, partitions: index, number, offset, epoch, metadata
	recordDeleteOffsets  = 3  // topics: name, partitions: index, any (see deletedPartition), number, committed ms
	recordDelete         = 4  // deletes the group and all its offsets
	recordDeleteEmpty    = 5  // deletes the group if it has neither members nor offsets when this is replayed
	recordPendingOffsets = 6  // offsets in a transaction: producer id, transaction, committed ms, then topics as in recordOffsets
	recordEndTransaction = 7  // producer id, transaction, committed
	recordConsumerGroup  = 16 // a group of the newer protocol: epoch, since ms, removed members, changed members
)

// The kinds of rows, which make up the replicated state. A key starts with its kind.
const (
	rowGroup   = 'm' // + group: members
	rowPending = 'p' // + length of the group's name, group, producer id big-endian: offsets of its transaction
	rowOffset  = 'o' // + length of the group's name, group, length of the topic's name, topic, partition big-endian

	rowConsumerGroup  = 'c' // + group: epoch, since ms
	rowConsumerMember = 'n' // + length of the group's name, group, member id: the member
)

// A deletedTopic lists offsets of one topic to delete.
type deletedTopic struct {
	name       string
	partitions []deletedPartition
}

// A deletedPartition is one offset to delete. Unless any is set, it is deleted only if it still has this partition number and commit
// time: a newer offset stays.
type deletedPartition struct {
	index       int32
	any         bool
	number      record.Partition
	committedMs int64
}

func appendGroupRecord(dst []byte, group string, s *storedGroup) []byte {
	return appendGroup(rows.AppendString(append(dst, recordGroup), group), s)
}

func appendOffsetsRecord(dst []byte, group string, committedMs, expiresMs int64, topics []CommitTopic) []byte {
	dst = rows.AppendString(append(dst, recordOffsets), group)
	dst = binary.AppendVarint(dst, committedMs)
	dst = binary.AppendVarint(dst, expiresMs)
	return appendTopics(dst, topics)
}

func appendTopics(dst []byte, topics []CommitTopic) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(topics)))
	for _, topic := range topics {
		dst = rows.AppendString(dst, topic.Name)
		dst = binary.AppendUvarint(dst, uint64(len(topic.Partitions)))
		for _, p := range topic.Partitions {
			dst = binary.AppendVarint(dst, int64(p.Index))
			dst = binary.AppendUvarint(dst, uint64(p.Number))
			dst = binary.AppendVarint(dst, int64(p.Offset))
			dst = binary.AppendVarint(dst, int64(p.LeaderEpoch))
			dst = rows.AppendString(dst, p.Metadata)
		}
	}
	return dst
}

func appendDeleteOffsetsRecord(dst []byte, group string, topics []deletedTopic) []byte {
	dst = rows.AppendString(append(dst, recordDeleteOffsets), group)
	dst = binary.AppendUvarint(dst, uint64(len(topics)))
	for _, topic := range topics {
		dst = rows.AppendString(dst, topic.name)
		dst = binary.AppendUvarint(dst, uint64(len(topic.partitions)))
		for _, p := range topic.partitions {
			dst = binary.AppendVarint(dst, int64(p.index))
			anyMeant := byte(0)
			if p.any {
				anyMeant = 1
			}
			dst = append(dst, anyMeant)
			dst = binary.AppendUvarint(dst, uint64(p.number))
			dst = binary.AppendVarint(dst, p.committedMs)
		}
	}
	return dst
}

func appendDeleteRecord(dst []byte, group string, onlyEmpty bool) []byte {
	kind := byte(recordDelete)
	if onlyEmpty {
		kind = recordDeleteEmpty
	}
	return rows.AppendString(append(dst, kind), group)
}

func groupKey(group string) []byte { return append([]byte{rowGroup}, group...) }

func offsetKey(group, topic string, index int32) []byte {
	key := rows.AppendString(rows.AppendString([]byte{rowOffset}, group), topic)
	return binary.BigEndian.AppendUint32(key, uint32(index))
}

// Replay applies a committed record, on every node. changed, if not nil, is called for each row
// of the replicated state that the record writes or deletes (value nil), and may keep key and value. Replay does not keep the record.
// A malformed record is an error and changes nothing.
func (m *StateMachine) Replay(entry []byte, changed func(key, value []byte)) error {
	if changed == nil {
		changed = func(_, _ []byte) {}
	}
	d := newDecoder(entry)
	kind, id := d.Byte(), d.String()
	switch kind {
	case recordGroup:
		s := d.group()
		if err := d.Finish(); err != nil {
			return err
		}
		m.entry(id).dropConsumerGroup(id, changed)
		m.replayGroup(id, s)
		changed(groupKey(id), appendGroup(nil, s))
	case recordConsumerGroup:
		return m.replayConsumerGroup(d, id, changed)
	case recordOffsets:
		return m.replayOffsets(d, id, changed)
	case recordPendingOffsets:
		return m.replayPending(d, id, changed)
	case recordEndTransaction:
		return m.replayEnd(d, id, changed)
	case recordDeleteOffsets:
		return m.applyDeleteOffsets(d, id, changed)
	case recordDelete, recordDeleteEmpty:
		if err := d.Finish(); err != nil {
			return err
		}
		m.replayDelete(id, kind == recordDeleteEmpty, changed)
	default:
		return fmt.Errorf("group record of kind %d: %w", kind, record.ErrCorrupt)
	}
	return nil
}

func (m *StateMachine) entry(id string) *group {
	e := m.groups[id]
	if e == nil {
		e = &group{}
		m.groups[id] = e
	}
	return e
}

func (m *StateMachine) replayGroup(id string, s *storedGroup) {
	e := m.entry(id)
	e.stored = s
	if g := e.active; g != nil && g.unappliedRecords > 0 {
		g.unappliedRecords--
		m.deactivate(g)
	}
}

// An offsetChange is one offset of a record.
type offsetChange struct {
	topic string
	index int32
	value *storedOffset
}

func (m *StateMachine) replayOffsets(d *decoder, id string, changed func(key, value []byte)) error {
	committedMs, expiresMs := d.Int(), d.Int()
	var changes []offsetChange
	for range d.Count(2) {
		topic := d.String()
		for range d.Count(5) {
			if d.Err() != nil {
				break
			}
			index := d.int32()
			o := &storedOffset{number: record.Partition(d.Number(1<<32 - 1)), offset: record.Offset(d.Int()), leaderEpoch: d.int32()}
			o.metadata, o.committedMs, o.expiresMs = d.String(), committedMs, expiresMs
			changes = append(changes, offsetChange{topic, index, o})
		}
	}
	if err := d.Finish(); err != nil {
		return err
	}
	if len(changes) == 0 {
		return nil
	}
	e := m.entry(id)
	for _, c := range changes {
		e.setOffset(c.topic, c.index, c.value)
		e.forgetPending(id, topicPartition{c.topic, c.index}, math.MaxUint64, changed)
		changed(offsetKey(id, c.topic, c.index), appendOffset(nil, c.value))
	}
	return nil
}

func (g *group) setOffset(topic string, index int32, o *storedOffset) {
	if g.offsets == nil {
		g.offsets = map[string]map[int32]*storedOffset{}
	}
	if g.offsets[topic] == nil {
		g.offsets[topic] = map[int32]*storedOffset{}
	}
	g.offsets[topic][index] = o
}

func (m *StateMachine) applyDeleteOffsets(d *decoder, id string, changed func(key, value []byte)) error {
	var topics []deletedTopic
	for range d.Count(2) {
		topic := deletedTopic{name: d.String()}
		for range d.Count(4) {
			if d.Err() != nil {
				break
			}
			p := deletedPartition{index: d.int32(), any: d.Byte() != 0}
			p.number, p.committedMs = record.Partition(d.Number(1<<32-1)), d.Int()
			topic.partitions = append(topic.partitions, p)
		}
		if d.Err() != nil {
			break
		}
		topics = append(topics, topic)
	}
	if err := d.Finish(); err != nil {
		return err
	}
	e := m.groups[id]
	if e == nil {
		return nil
	}
	for _, topic := range topics {
		offsets := e.offsets[topic.name]
		for _, p := range topic.partitions {
			if o := offsets[p.index]; o != nil && (p.any || o.number == p.number && o.committedMs == p.committedMs) {
				delete(offsets, p.index)
				changed(offsetKey(id, topic.name, p.index), nil)
			}
			if p.any && m.config.DeletesPending() {
				e.forgetPending(id, topicPartition{topic.name, p.index}, math.MaxUint64, changed)
			}
		}
		if len(offsets) == 0 {
			delete(e.offsets, topic.name)
		}
	}
	m.removeIfEmpty(id, e)
	return nil
}

func (m *StateMachine) replayDelete(id string, onlyEmpty bool, changed func(key, value []byte)) {
	e := m.groups[id]
	if e == nil || onlyEmpty && (len(e.offsets) > 0 || len(e.pending) > 0 || e.stored != nil && len(e.stored.members) > 0 || e.consumer != nil && len(e.consumer.members) > 0) {
		return
	}
	e.dropConsumerGroup(id, changed)
	if e.stored != nil {
		e.stored = nil
		changed(groupKey(id), nil)
	}
	for topic, offsets := range e.offsets {
		for index := range offsets {
			changed(offsetKey(id, topic, index), nil)
		}
	}
	for producerID := range e.pending {
		changed(pendingKey(id, producerID), nil)
	}
	e.offsets, e.pending = nil, nil
	m.removeIfEmpty(id, e)
}
