package framework

import (
	"cmp"
	"slices"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/state"
)

// maxListedParked bounds the size of a checkpoint. Further parked inputs hold it back instead.
const maxListedParked = 1000

// A checkpoint says which inputs are decided on for one partition of the service's topic: all below
// Offsets, except Parked. That stays true once it is true, so any checkpoint is safe to start from,
// even one that a former owner wrote late.
type checkpoint struct {
	// TopicIDs has the ids of the input topics and of the service's topic.
	TopicIDs map[string]string      `json:"topicIds"`
	Offsets  client.Offsets         `json:"offsets"`
	Parked   []state.RecordPosition `json:"parked,omitempty"` // sorted by byPosition
	// RoutesID names the routes that its writer has stored; "" for none.
	RoutesID string `json:"routesId,omitempty"`
	// Moved says that later inputs have taken effect without those routes, so the next owner has to find them too.
	Moved bool `json:"moved,omitempty"`
}

func byPosition(a, b state.RecordPosition) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
}

func hasPosition(sorted []state.RecordPosition, p state.RecordPosition) bool {
	_, found := slices.BinarySearchFunc(sorted, p, byPosition)
	return found
}

func isBelow(p state.RecordPosition, offsets client.Offsets) bool {
	return p.Offset < offsets.Offset(p.Topic, p.Partition)
}

// combine returns pick of the two offsets, for each partition of a.
func combine(a, b client.Offsets, pick func(a, b int64) int64) client.Offsets {
	result := a.Clone()
	for topic, offsets := range result {
		for i := range offsets {
			offsets[i] = pick(offsets[i], b.Offset(topic, int32(i)))
		}
	}
	return result
}

func lower(a, b int64) int64  { return min(a, b) }
func higher(a, b int64) int64 { return max(a, b) }

// needs reports whether an input is still to be decided on.
func (c checkpoint) needs(p state.RecordPosition) bool {
	return !isBelow(p, c.Offsets) || hasPosition(c.Parked, p)
}

// resume returns where an instance must start to read if it has copies of the inputs in held.
func (c checkpoint) resume(held []state.RecordPosition) client.Offsets {
	from := c.Offsets.Clone()
	for _, p := range c.Parked {
		if isBelow(p, from) && !hasPosition(held, p) {
			from.Set(p.Topic, p.Partition, p.Offset)
		}
	}
	return from
}

// advance returns the checkpoint after all inputs below read were decided on, except parked.
func (c checkpoint) advance(read client.Offsets, parked []state.RecordPosition) checkpoint {
	c.Offsets = combine(read, c.Offsets, higher)
	c.Parked = slices.DeleteFunc(slices.Clone(c.Parked), func(p state.RecordPosition) bool { return isBelow(p, read) })
	c.Parked = append(c.Parked, parked...)
	slices.SortFunc(c.Parked, byPosition)
	c.Parked = slices.Compact(c.Parked)
	return c
}

// intersect returns a checkpoint that needs all that either one needs.
func (c checkpoint) intersect(other checkpoint) checkpoint {
	c.Offsets, c.Parked = combine(c.Offsets, other.Offsets, lower), slices.Concat(c.Parked, other.Parked)
	slices.SortFunc(c.Parked, byPosition)
	c.Parked = slices.Compact(c.Parked)
	return c
}

// bounded returns a checkpoint that is small enough for the log.
func (c checkpoint) bounded() checkpoint {
	if len(c.Parked) > maxListedParked {
		c.Offsets, c.Parked = c.resume(c.Parked[:maxListedParked]), c.Parked[:maxListedParked]
	}
	return c
}

// within returns the part of a checkpoint that applies to the topics with the given ids.
func (c checkpoint) within(ids map[string]string, own string) checkpoint {
	valid := checkpoint{TopicIDs: ids, Offsets: client.Offsets{}, RoutesID: c.RoutesID, Moved: c.Moved}
	for topic, offsets := range c.Offsets {
		if c.TopicIDs[own] == ids[own] && c.TopicIDs[topic] == ids[topic] {
			valid.Offsets[topic] = offsets
		}
	}
	for _, p := range c.Parked {
		if p.Offset >= 0 && isBelow(p, valid.Offsets) {
			valid.Parked = append(valid.Parked, p)
		}
	}
	return valid
}

// A track is a series of checkpoints for one partition of the service's topic. Each added reaction
// has its own, and the one with the zero reaction is for all others.
type track struct {
	partition int32
	reaction  reaction
}

func (t track) isAdded() bool { return t.reaction.Topic != "" }

// restrict returns the offsets of the topics that a track is about.
func (t track) restrict(offsets client.Offsets) client.Offsets {
	if topic := t.reaction.Topic; t.isAdded() {
		return client.Offsets{topic: offsets[topic]}
	}
	return offsets
}

func (t track) entry(c checkpoint) logEntry {
	if t.isAdded() {
		return logEntry{Partition: t.partition, Added: &addedCheckpoint{t.reaction, c}}
	}
	return logEntry{Partition: t.partition, Checkpoint: &c}
}

// tracks has one checkpoint of each track.
type tracks map[track]checkpoint

// need reports whether a partition still has to decide on an input.
func (t tracks) need(partition int32, in *Input) bool {
	c, added := t[track{partition, in.reaction()}]
	if !added {
		c = t[track{partition: partition}]
	}
	return c.needs(positionOf(in.record))
}
