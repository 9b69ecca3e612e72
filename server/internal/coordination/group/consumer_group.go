package group

import (
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/rows"
)

// A consumerGroup is the replicated part of a group of the newer protocol (KIP-848): the coordinator assigns the partitions.
type consumerGroup struct {
	epoch   int32 // grows with every change of members, subscriptions or topics
	sinceMs int64 // when it got its first member or lost its last one, in milliseconds since 1970
	members map[string]*consumerMember
}

// reconciliation says what a member has to do before it has all its partitions.
type reconciliation uint8

const (
	reconciled reconciliation = iota // it has what it can get in its epoch
	mustRevoke                       // it has to give up partitions, and says when it has
	mustWait                         // other members have not given up some of its partitions yet
)

// stateHasSilence is a bit of the byte with a member's reconciliation: its silence follows, in milliseconds.
const stateHasSilence = 0x80

// A consumerMember is one member of a consumerGroup. It is immutable.
type consumerMember struct {
	id               string
	instanceID       string // of a static member; empty for none
	rack             string // only described
	clientID         string
	clientHost       string
	epoch            int32 // epochStaticLeft while a static member is away
	previousEpoch    int32 // accepted once more, since the response with the new one may have been lost
	rebalanceTimeout time.Duration
	silence          time.Duration // for which it has sent no heartbeat while others did, at least
	topics           []string      // sorted
	expression       string        // a regular expression for more topics; empty for none
	assignor         string        // the one that the member prefers; empty for none

	state    reconciliation
	target   []record.Partition // what it is to have, sorted
	assigned []ownedPartition   // what it may consume, sorted
	revoked  []ownedPartition   // what it has been told to give up, sorted; nobody else may have it yet

	classic *classicClient // of a member that uses the older protocol; nil for none
}

// An ownedPartition is a partition that a member has, and the epoch in which the member got it.
type ownedPartition struct {
	number record.Partition
	epoch  int32
}

// A classicClient is what the group needs to know of a member that uses the older protocol.
type classicClient struct {
	sessionTimeout time.Duration
	protocols      []Protocol
}

// appendConsumerRecord appends a record with a group's header, its changed members, and the ids of removed ones.
func appendConsumerRecord(dst []byte, id string, g *consumerGroup, removed []string, changed []*consumerMember) []byte {
	dst = appendConsumerHeader(rows.AppendString(append(dst, recordConsumerGroup), id), g)
	dst = binary.AppendUvarint(dst, uint64(len(removed)))
	for _, member := range removed {
		dst = rows.AppendString(dst, member)
	}
	dst = binary.AppendUvarint(dst, uint64(len(changed)))
	for _, member := range changed {
		dst = appendConsumerMember(rows.AppendString(dst, member.id), member)
	}
	return dst
}

func appendConsumerHeader(dst []byte, g *consumerGroup) []byte {
	return binary.AppendVarint(binary.AppendUvarint(dst, uint64(g.epoch)), g.sinceMs)
}

// appendConsumerMember appends a member without its id.
func appendConsumerMember(dst []byte, m *consumerMember) []byte {
	for _, text := range []string{m.instanceID, m.rack, m.clientID, m.clientHost, m.expression, m.assignor} {
		dst = rows.AppendString(dst, text)
	}
	dst = binary.AppendVarint(dst, int64(m.epoch))
	dst = binary.AppendVarint(dst, int64(m.previousEpoch))
	dst = binary.AppendUvarint(dst, uint64(m.rebalanceTimeout.Milliseconds()))
	dst = binary.AppendUvarint(dst, uint64(len(m.topics)))
	for _, topic := range m.topics {
		dst = rows.AppendString(dst, topic)
	}
	if m.silence == 0 {
		dst = append(dst, byte(m.state))
	} else {
		dst = binary.AppendUvarint(append(dst, byte(m.state)|stateHasSilence), uint64(m.silence.Milliseconds()))
	}
	dst = appendPartitions(dst, m.target)
	dst = appendOwned(appendOwned(dst, m.assigned), m.revoked)
	if m.classic == nil {
		return append(dst, 0)
	}
	dst = binary.AppendUvarint(append(dst, 1), uint64(m.classic.sessionTimeout.Milliseconds()))
	dst = binary.AppendUvarint(dst, uint64(len(m.classic.protocols)))
	for _, p := range m.classic.protocols {
		dst = rows.AppendString(rows.AppendString(dst, p.Name), p.Metadata)
	}
	return dst
}

// appendPartitions appends sorted numbers as the differences between them.
func appendPartitions(dst []byte, partitions []record.Partition) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(partitions)))
	last := record.Partition(0)
	for _, p := range partitions {
		dst = binary.AppendUvarint(dst, uint64(p-last))
		last = p
	}
	return dst
}

func appendOwned(dst []byte, partitions []ownedPartition) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(partitions)))
	last := record.Partition(0)
	for _, p := range partitions {
		dst = binary.AppendVarint(binary.AppendUvarint(dst, uint64(p.number-last)), int64(p.epoch))
		last = p.number
	}
	return dst
}

func (d *decoder) consumerHeader() consumerGroup {
	return consumerGroup{epoch: int32(d.Number(1<<31 - 1)), sinceMs: d.Int()}
}

// consumerMemberBytes is the smallest encoding of a member with its id.
const consumerMemberBytes = 16

func (d *decoder) consumerMember(id string) *consumerMember {
	m := &consumerMember{id: id}
	for _, text := range []*string{&m.instanceID, &m.rack, &m.clientID, &m.clientHost, &m.expression, &m.assignor} {
		*text = d.String()
	}
	m.epoch, m.previousEpoch = d.int32(), d.int32()
	m.rebalanceTimeout = d.duration()
	for range d.Count(1) {
		if d.Err() != nil {
			return m
		}
		m.topics = append(m.topics, d.String())
	}
	state := d.Byte()
	if m.state = reconciliation(state &^ stateHasSilence); m.state > mustWait {
		d.Fail("state of a member")
	}
	if state&stateHasSilence != 0 {
		m.silence = d.duration()
	}
	m.target = d.partitions()
	m.assigned, m.revoked = d.owned(), d.owned()
	if d.Byte() == 0 {
		return m
	}
	m.classic = &classicClient{sessionTimeout: d.duration()}
	for range d.Count(2) {
		if d.Err() != nil {
			return m
		}
		m.classic.protocols = append(m.classic.protocols, Protocol{Name: d.String(), Metadata: d.copiedBytes()})
	}
	return m
}

func (d *decoder) partitions() []record.Partition {
	var partitions []record.Partition
	last := uint64(0)
	for i := range d.Count(1) {
		if last = d.nextNumber(last, i); d.Err() != nil {
			return nil
		}
		partitions = append(partitions, record.Partition(last))
	}
	return partitions
}

func (d *decoder) owned() []ownedPartition {
	var partitions []ownedPartition
	last := uint64(0)
	for i := range d.Count(2) {
		last = d.nextNumber(last, i)
		epoch := d.int32()
		if d.Err() != nil {
			return nil
		}
		partitions = append(partitions, ownedPartition{record.Partition(last), epoch})
	}
	return partitions
}

// nextNumber reads the difference of a partition number to the one before it. Numbers ascend.
func (d *decoder) nextNumber(last uint64, i int) uint64 {
	const limit = 1<<32 - 1
	step := d.Number(limit)
	if i > 0 && step == 0 || last+step > limit {
		d.Fail("partition")
	}
	return last + step
}

func consumerGroupKey(group string) []byte { return append([]byte{rowConsumerGroup}, group...) }

func consumerMemberKey(group, member string) []byte {
	return append(rows.AppendString([]byte{rowConsumerMember}, group), member...)
}

// replayConsumerGroup applies a record that appendConsumerRecord wrote.
func (m *StateMachine) replayConsumerGroup(d *decoder, id string, changed func(key, value []byte)) error {
	header := d.consumerHeader()
	var removed []string
	for range d.Count(1) {
		if d.Err() != nil {
			break
		}
		removed = append(removed, d.String())
	}
	var members []*consumerMember
	for range d.Count(consumerMemberBytes) {
		if d.Err() != nil {
			break
		}
		members = append(members, d.consumerMember(d.String()))
	}
	if err := d.Finish(); err != nil {
		return err
	}
	e := m.entry(id)
	if e.stored != nil { // the group used the older protocol
		e.stored = nil
		changed(groupKey(id), nil)
	}
	if e.consumer == nil {
		e.consumer = &consumerGroup{members: map[string]*consumerMember{}}
	}
	e.consumer.epoch, e.consumer.sinceMs = header.epoch, header.sinceMs
	changed(consumerGroupKey(id), appendConsumerHeader(nil, e.consumer))
	for _, member := range removed {
		if e.consumer.members[member] != nil {
			delete(e.consumer.members, member)
			changed(consumerMemberKey(id, member), nil)
		}
	}
	for _, member := range members {
		e.consumer.members[member.id] = member
		changed(consumerMemberKey(id, member.id), appendConsumerMember(nil, member))
	}
	if g := e.activeConsumer; g != nil && g.unappliedRecords > 0 {
		g.unappliedRecords--
		m.deactivateConsumer(g)
	}
	return nil
}

// dropConsumerGroup removes the replicated state of a group that uses the older protocol from now on, or is deleted.
func (g *group) dropConsumerGroup(id string, changed func(key, value []byte)) {
	if g.consumer == nil {
		return
	}
	for member := range g.consumer.members {
		changed(consumerMemberKey(id, member), nil)
	}
	g.consumer = nil
	changed(consumerGroupKey(id), nil)
}

// consumerRows calls visit for the rows of a consumer group, in a fixed order.
func (g *consumerGroup) consumerRows(id string, visit func(key, value []byte) error) error {
	if g == nil {
		return nil
	}
	if err := visit(consumerGroupKey(id), appendConsumerHeader(nil, g)); err != nil {
		return err
	}
	for _, member := range slices.Sorted(maps.Keys(g.members)) {
		if err := visit(consumerMemberKey(id, member), appendConsumerMember(nil, g.members[member])); err != nil {
			return err
		}
	}
	return nil
}

// loadConsumerRow adds a row of consumerRows. Rows may come in any order.
func (m *StateMachine) loadConsumerRow(kind byte, k, v *decoder) error {
	if kind == rowConsumerGroup {
		id := string(k.Remaining())
		header := v.consumerHeader()
		if err := v.Finish(); err != nil {
			return err
		}
		g := m.entry(id).consumerGroup()
		g.epoch, g.sinceMs = header.epoch, header.sinceMs
		return nil
	}
	id := k.String()
	if err := k.Err(); err != nil {
		return err
	}
	member := v.consumerMember(string(k.Remaining()))
	if err := v.Finish(); err != nil {
		return err
	}
	m.entry(id).consumerGroup().members[member.id] = member
	return nil
}

// consumerGroup returns the replicated consumer group, and creates it if it is not there.
func (g *group) consumerGroup() *consumerGroup {
	if g.consumer == nil {
		g.consumer = &consumerGroup{members: map[string]*consumerMember{}}
	}
	return g.consumer
}
