package group

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/stela-db/stela/log/record"
)

// A storedOffset is one committed offset. It is replicated and immutable.
type storedOffset struct {
	number      record.Partition // of the partition within the cluster
	offset      record.Offset
	leaderEpoch int32
	metadata    string
	committedMs int64
	expiresMs   int64 // if the commit had a retention of its own; -1: the configured retention
}

// checkCommit returns an error if the client may not commit offsets.
func (m *StateMachine) checkCommit(r *OffsetCommit) error {
	e := m.groups[r.Group]
	if e == nil {
		switch {
		case r.Generation < 0:
			return m.checkNewGroup(r.Group) // The client assigns partitions itself: the group will have nothing but offsets.
		case r.ReportsGroupNotFound:
			return ErrGroupNotFound
		default:
			return ErrIllegalGeneration
		}
	}
	if g := e.consumerState(); g != nil {
		return g.checkCommit(r)
	}
	g := e.active
	empty := g == nil || g.state == StateEmpty
	if r.Generation < 0 && empty {
		return nil
	}
	if r.Generation < 0 && r.MemberID == "" && r.InstanceID == "" || empty {
		// Either a client that is not a member would overwrite the offsets of members, or a former member believes that it still is one.
		return ErrUnknownMember
	}
	if err := g.checkMember(r.MemberID, r.InstanceID); err != nil {
		return err
	}
	switch {
	case r.Generation != g.generation:
		return ErrIllegalGeneration
	case g.state == StateCompletingRebalance:
		return ErrRebalanceInProgress
	default:
		return nil
	}
}

func (m *StateMachine) commitOffsets(now time.Time, r *OffsetCommit) (*CommitResult, error) {
	if err := cmp.Or(m.checkDisplayOnly(r), m.checkCommit(r)); err != nil {
		return nil, err
	}
	if len(r.Expected) > 0 && m.hasMoved(r) {
		return nil, ErrOffsetsMoved
	}
	if e := m.groups[r.Group]; e != nil && e.active != nil {
		if member := e.active.members[r.MemberID]; member != nil {
			m.timers.schedule(member.session, now.Add(member.sessionTimeout))
		}
	}
	committedMs, expiresMs := m.config.Date(now), int64(-1)
	if r.Retention >= 0 {
		expiresMs = committedMs + r.Retention.Milliseconds()
	}
	result, accepted := m.checkOffsets(r)
	if len(accepted) == 0 {
		return result, nil
	}
	entry := appendOffsetsRecord(nil, r.Group, committedMs, expiresMs, accepted)
	if len(entry) > m.config.MaxGroupBytes {
		return nil, ErrGroupTooLarge
	}
	m.addRecords(entry)
	m.forgetUnreadTopics(r)
	return result, nil
}

// hasMoved reports whether an offset is neither the expected one nor already the new one, as it is
// when a commit is repeated after a change of the coordinator.
func (m *StateMachine) hasMoved(r *OffsetCommit) bool {
	for _, topic := range r.Topics {
		for _, p := range topic.Partitions {
			current := record.Offset(-1)
			if e := m.groups[r.Group]; e != nil {
				if stored := e.offsets[topic.Name][p.Index]; stored != nil && stored.number == p.Number {
					current = stored.offset
				}
			}
			if expected, conditional := r.Expected[p.Number]; conditional && current != expected && current != p.Offset {
				return true
			}
		}
	}
	return false
}

// checkOffsets returns the offsets that can be stored, and a result that refuses the others.
func (m *StateMachine) checkOffsets(r *OffsetCommit) (*CommitResult, []CommitTopic) {
	result := &CommitResult{Topics: make([]CommitTopicResult, len(r.Topics))}
	accepted := make([]CommitTopic, 0, len(r.Topics))
	for i, topic := range r.Topics {
		response := &result.Topics[i]
		*response = CommitTopicResult{Name: topic.Name, Partitions: make([]CommitPartitionResult, len(topic.Partitions))}
		retained := CommitTopic{Name: topic.Name}
		for j, p := range topic.Partitions {
			response.Partitions[j].Index = p.Index
			if len(p.Metadata) > m.config.MaxOffsetMetadataBytes {
				response.Partitions[j].Err = ErrOffsetMetadataTooLarge
				continue
			}
			retained.Partitions = append(retained.Partitions, p)
		}
		if len(retained.Partitions) > 0 {
			accepted = append(accepted, retained)
		}
	}
	return result, accepted
}

func (m *StateMachine) fetchOffsets(r *OffsetFetch) (*FetchResult, error) {
	var offsets map[string]map[int32]*storedOffset
	e := m.groups[r.Group]
	if e != nil {
		if g := e.consumerState(); g != nil {
			if err := g.checkFetch(r); err != nil {
				return nil, err
			}
		}
		offsets = e.offsets
	}
	topics := r.Topics
	if r.All {
		topics = nil
		for _, name := range slices.Sorted(maps.Keys(offsets)) {
			topics = append(topics, FetchTopic{Name: name, Partitions: slices.Sorted(maps.Keys(offsets[name]))})
		}
	}
	result := &FetchResult{Topics: make([]FetchTopicResult, len(topics))}
	for i, topic := range topics {
		response := &result.Topics[i]
		*response = FetchTopicResult{Name: topic.Name, Partitions: make([]FetchPartitionResult, len(topic.Partitions))}
		for j, index := range topic.Partitions {
			response.Partitions[j] = FetchPartitionResult{Index: index, Offset: -1, LeaderEpoch: -1}
			if r.Stable && e != nil && e.isPending(topic.Name, index) {
				response.Partitions[j].Err = ErrUnstableOffset
				continue
			}
			if o := offsets[topic.Name][index]; o != nil {
				response.Partitions[j] = FetchPartitionResult{
					Index: index, Number: o.number, Offset: o.offset, LeaderEpoch: o.leaderEpoch, Metadata: o.metadata,
				}
			}
		}
	}
	return result, nil
}

func (m *StateMachine) deleteOffsets(r *OffsetDelete) (*CommitResult, error) {
	if r.Group == "" {
		return nil, ErrInvalidGroupID
	}
	e := m.groups[r.Group]
	if e == nil {
		return nil, ErrGroupNotFound
	}
	if m.IsDisplayOnly(r.Group) {
		return nil, ErrDisplayOnly
	}
	var subscribed subscription
	if g := e.active; g != nil {
		if g.state != StateEmpty && g.protocolType != consumerProtocol {
			return nil, ErrNonEmptyGroup
		}
		subscribed = g.subscription()
	} else if g := e.consumerState(); g != nil {
		subscribed = m.subscribedTopics(g)
	}
	result := &CommitResult{Topics: make([]CommitTopicResult, len(r.Topics))}
	forget := make([]deletedTopic, 0, len(r.Topics))
	for i, topic := range r.Topics {
		response := &result.Topics[i]
		*response = CommitTopicResult{Name: topic.Name, Partitions: make([]CommitPartitionResult, len(topic.Partitions))}
		f := deletedTopic{name: topic.Name}
		for j, index := range topic.Partitions {
			response.Partitions[j].Index = index
			if subscribed.has(topic.Name) {
				response.Partitions[j].Err = ErrSubscribedToTopic
			} else {
				f.partitions = append(f.partitions, deletedPartition{index: index, any: true})
			}
		}
		if len(f.partitions) > 0 {
			forget = append(forget, f)
		}
	}
	m.addRecords(deleteOffsetRecords(r.Group, forget)...)
	return result, nil
}

func (m *StateMachine) deleteGroup(r *Delete) error {
	e := m.groups[r.Group]
	if e == nil {
		return ErrGroupNotFound
	}
	if g := e.active; g != nil {
		if g.state != StateEmpty {
			return ErrNonEmptyGroup
		}
		m.newGroupRequest(time.Time{}, g).dropActiveGroup(e)
	} else if g := e.consumerState(); g != nil && len(g.members) > 0 {
		return ErrNonEmptyGroup
	}
	m.addRecords(appendDeleteRecord(nil, r.Group, false))
	return nil
}

// dropActiveGroup drops the volatile state of an empty group that is about to be deleted. Clients with a
// pending member id will get ErrUnknownMember.
func (gr groupRequest) dropActiveGroup(e *group) {
	for id := range gr.group.pendingJoin {
		gr.dropPending(id)
	}
	if gr.group.unappliedRecords == 0 {
		gr.group.bytes.clear()
		e.active = nil
		gr.removeIfEmpty(gr.group.id, e)
	}
}

func (m *StateMachine) deletePartitionOffsets(r *DeletePartitionOffsets) {
	for _, id := range slices.Sorted(maps.Keys(m.groups)) {
		offsets := m.groups[id].offsets
		var forget []deletedTopic
		for _, name := range slices.Sorted(maps.Keys(offsets)) {
			f := deletedTopic{name: name}
			for _, index := range slices.Sorted(maps.Keys(offsets[name])) {
				if o := offsets[name][index]; r.IsDeleted(o.number) {
					f.partitions = append(f.partitions, deletedPartition{index: index, number: o.number, committedMs: o.committedMs})
				}
			}
			if len(f.partitions) > 0 {
				forget = append(forget, f)
			}
		}
		m.addRecords(deleteOffsetRecords(id, forget)...)
	}
}

// maxOffsetsPerRecord limits the offsets that one record deletes, since a record must fit into an entry.
const maxOffsetsPerRecord = 1000

// deleteOffsetRecords returns records that delete offsets of a group.
func deleteOffsetRecords(id string, topics []deletedTopic) (records [][]byte) {
	var together []deletedTopic
	size := 0
	flush := func() {
		if len(together) > 0 {
			records = append(records, appendDeleteOffsetsRecord(nil, id, together))
		}
		together, size = nil, 0
	}
	for _, topic := range topics {
		for some := range slices.Chunk(topic.partitions, maxOffsetsPerRecord) {
			if size += len(some); size > maxOffsetsPerRecord {
				flush()
				size = len(some)
			}
			together = append(together, deletedTopic{name: topic.name, partitions: some})
		}
	}
	flush()
	return records
}
