package checkpoints

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/progress"
	"github.com/stela-db/stela/services/state"
)

// maxListedParked bounds the size of a checkpoint. Further parked inputs hold it back instead.
const maxListedParked = 1000

// A Checkpoint says which inputs are decided on for one partition of the service's topic: all below
// Offsets, except Parked. That stays true once it is true, so any checkpoint is safe to start from,
// even one that a former owner wrote late.
type Checkpoint struct {
	// TopicIDs has the ids of the input topics and of the service's topic.
	TopicIDs map[string]string      `json:"topicIds"`
	Offsets  client.Offsets         `json:"offsets"`
	Parked   []state.RecordPosition `json:"parked,omitempty"` // sorted by progress.Compare
	// RoutesID names the routes that its writer has stored; "" for none.
	RoutesID string `json:"routesId,omitempty"`
	// Moved says that later inputs have taken effect without those routes, so the next owner has to find them too.
	Moved bool `json:"moved,omitempty"`
}

// Needs reports whether an input is still to be decided on.
func (c Checkpoint) Needs(p state.RecordPosition) bool {
	return !progress.IsBelow(p, c.Offsets) || progress.Contains(c.Parked, p)
}

// Resume returns where an instance must start to read if it has copies of the inputs in held.
func (c Checkpoint) Resume(held []state.RecordPosition) client.Offsets {
	from := c.Offsets.Clone()
	for _, p := range c.Parked {
		if progress.IsBelow(p, from) && !progress.Contains(held, p) {
			from.Set(p.Topic, p.Partition, p.Offset)
		}
	}
	return from
}

// Advance returns the checkpoint after all inputs below read were decided on, except parked.
func (c Checkpoint) Advance(read client.Offsets, parked []state.RecordPosition) Checkpoint {
	c.Offsets = progress.Max(read, c.Offsets)
	c.Parked = slices.DeleteFunc(slices.Clone(c.Parked), func(p state.RecordPosition) bool { return progress.IsBelow(p, read) })
	c.Parked = append(c.Parked, parked...)
	slices.SortFunc(c.Parked, progress.Compare)
	c.Parked = slices.Compact(c.Parked)
	return c
}

// Intersect returns a checkpoint that needs all that either one needs.
func (c Checkpoint) Intersect(other Checkpoint) Checkpoint {
	c.Offsets, c.Parked = progress.Min(c.Offsets, other.Offsets), slices.Concat(c.Parked, other.Parked)
	slices.SortFunc(c.Parked, progress.Compare)
	c.Parked = slices.Compact(c.Parked)
	return c
}

// Bounded returns a checkpoint that is small enough for the log.
func (c Checkpoint) Bounded() Checkpoint {
	if len(c.Parked) > maxListedParked {
		c.Offsets, c.Parked = c.Resume(c.Parked[:maxListedParked]), c.Parked[:maxListedParked]
	}
	return c
}

// Within returns the part of a checkpoint that applies to the topics with the given ids.
func (c Checkpoint) Within(ids map[string]string, own string) Checkpoint {
	valid := Checkpoint{TopicIDs: ids, Offsets: client.Offsets{}, RoutesID: c.RoutesID, Moved: c.Moved}
	for topic, offsets := range c.Offsets {
		if c.TopicIDs[own] == ids[own] && c.TopicIDs[topic] == ids[topic] {
			valid.Offsets[topic] = offsets
		}
	}
	for _, p := range c.Parked {
		if p.Offset >= 0 && progress.IsBelow(p, valid.Offsets) {
			valid.Parked = append(valid.Parked, p)
		}
	}
	return valid
}

// A Reaction names the inputs that one handler gets.
type Reaction struct {
	Topic   string `json:"topic"`
	Type    string `json:"type,omitempty"`
	Foreign bool   `json:"foreign,omitempty"`
}

func (r Reaction) String() string {
	switch {
	case !r.Foreign:
		return r.Topic + " " + strconv.Quote(r.Type)
	case r.Type == "":
		return r.Topic + " foreign"
	default: // It is a result of Before.
		return r.Topic + " foreign " + strconv.Quote(r.Type)
	}
}

// Before returns the reaction that gets r's inputs before a start.
func (r Reaction) Before(start time.Time) Reaction {
	r.Type = r.Declared().Type + beforeMark + start.UTC().Format(time.RFC3339Nano)
	return r
}

const beforeMark = "\nbefore "

// Declared undoes Before.
func (r Reaction) Declared() Reaction {
	r.Type, _, _ = strings.Cut(r.Type, beforeMark)
	return r
}

// A Track is a series of checkpoints for one partition of the service's topic. Each added reaction
// has its own, and the one with the zero reaction is for all others.
type Track struct {
	Partition int32
	Reaction  Reaction
}

// IsAdded reports whether the track is that of an added reaction.
func (t Track) IsAdded() bool { return t.Reaction.Topic != "" }

// Restrict returns the offsets of the topics that a track is about.
func (t Track) Restrict(offsets client.Offsets) client.Offsets {
	if topic := t.Reaction.Topic; t.IsAdded() {
		return client.Offsets{topic: offsets[topic]}
	}
	return offsets
}

// Entry returns the entry that gives the track a checkpoint.
func (t Track) Entry(c Checkpoint) Entry {
	if t.IsAdded() {
		return Entry{Partition: t.Partition, Added: &Added{t.Reaction, c}}
	}
	return Entry{Partition: t.Partition, Checkpoint: &c}
}

// Tracks has one checkpoint of each track.
type Tracks map[Track]Checkpoint

// Need reports whether a partition still has to decide on an input.
func (t Tracks) Need(partition int32, r Reaction, p state.RecordPosition) bool {
	c, added := t[Track{partition, r}]
	if !added {
		c = t[Track{Partition: partition}]
	}
	return c.Needs(p)
}
