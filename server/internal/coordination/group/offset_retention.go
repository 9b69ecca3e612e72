package group

import (
	"maps"
	"slices"
	"time"
)

// checkedGroups is how many groups one Tick checks for expired offsets, so that requests do not wait for all of them.
const checkedGroups = 500

// A retentionCheck is the progress of the periodic search for expired offsets.
type retentionCheck struct {
	next      time.Time
	remaining []string // groups that the current search has not checked yet
}

// nextCheck returns when the search continues.
func (c *retentionCheck) nextCheck() time.Time {
	if len(c.remaining) > 0 {
		return time.Time{}.Add(1) // at once
	}
	return c.next
}

// expireOffsets deletes expired offsets, and groups that have nothing else.
func (m *StateMachine) expireOffsets(now time.Time) {
	c := &m.retention
	if len(c.remaining) == 0 {
		if now.Before(c.next) {
			return
		}
		c.next = now.Add(m.config.RetentionCheckInterval)
		c.remaining = slices.Sorted(maps.Keys(m.groups))
	}
	date, known := m.config.ExpiryDate(now)
	if !known {
		c.remaining = nil
		return
	}
	n := min(checkedGroups, len(c.remaining))
	for _, id := range c.remaining[:n] {
		if e := m.groups[id]; e != nil {
			m.expireGroup(date, id, e)
		}
	}
	c.remaining = c.remaining[n:]
}

// expireGroup follows Kafka's KIP-211. The retention of an offset starts when the group loses its last member. For topics to
// which the group is no longer subscribed, and for clients that assign partitions themselves, it starts at the commit.
func (m *StateMachine) expireGroup(nowMs int64, id string, e *group) {
	consumers := e.consumerState()
	empty := e.active == nil || e.active.state == StateEmpty
	sinceMs, protocolType := int64(-1), ""
	switch {
	case consumers != nil:
		empty, sinceMs, protocolType = len(consumers.members) == 0, consumers.sinceMs, consumerProtocol
	case e.active != nil:
		sinceMs, protocolType = e.active.sinceMs, e.active.protocolType
	case e.stored != nil:
		sinceMs, protocolType = e.stored.sinceMs, e.stored.protocolType
	}
	var subscribed subscription
	switch {
	case protocolType == "":
		sinceMs = -1
	case empty:
	case consumers != nil:
		if subscribed = m.subscribedTopics(consumers); subscribed.unknown {
			return
		}
		sinceMs = -1
	case protocolType == consumerProtocol && e.active.state == StateStable:
		if subscribed = e.active.subscription(); subscribed.unknown {
			return
		}
		sinceMs = -1
	default:
		return
	}
	left := 0
	var forget []deletedTopic
	for _, name := range slices.Sorted(maps.Keys(e.offsets)) {
		f := deletedTopic{name: name}
		for _, index := range slices.Sorted(maps.Keys(e.offsets[name])) {
			o := e.offsets[name][index]
			if subscribed.has(name) || !o.expired(nowMs, sinceMs, m.config.OffsetsRetention) {
				left++
				continue
			}
			f.partitions = append(f.partitions, deletedPartition{index: index, number: o.number, committedMs: o.committedMs})
		}
		if len(f.partitions) > 0 {
			forget = append(forget, f)
		}
	}
	m.addRecords(deleteOffsetRecords(id, forget)...)
	if !empty || left > 0 || e.active != nil && len(e.active.pendingJoin) > 0 {
		return
	}
	if e.stored != nil || e.consumer != nil {
		m.addRecords(appendDeleteRecord(nil, id, true))
	}
}

// expired reports whether the retention is over. It starts at sinceMs, or at the commit if sinceMs is negative.
func (o *storedOffset) expired(nowMs, sinceMs int64, retention time.Duration) bool {
	if o.expiresMs >= 0 {
		return nowMs >= o.expiresMs
	}
	if sinceMs < 0 {
		sinceMs = o.committedMs
	}
	return nowMs-sinceMs >= retention.Milliseconds()
}
