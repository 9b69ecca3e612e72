package checkpoints

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/framework/internal/progress"
	"github.com/stela-db/stela/services/state"
)

// A Log is the content of the checkpoint topic. It is safe for concurrent use.
type Log struct {
	dropped atomic.Int64 // the size of drops, which each input asks for
	routes  atomic.Pointer[Routes]

	mu          sync.Mutex // guards all below
	checkpoints map[Track]Checkpoint
	seen        map[int32]time.Time // when each checkpoint was read
	bases       map[Track]*Basis
	reached     map[Track]client.Offsets // Entry.Reached
	instances   map[string]announcement  // each one's last record
	drops       map[Drop]bool
	reactions   map[Reaction]DeclaredReaction
	loss        Loss
	settled     []Truncation
	events      map[string]deploy.Members
	releases    []deploy.Description
	deployedAt  time.Time // of the last release
	backfills   map[string]backfillProgress
	lengths     map[string]int64 // the highest Events, by the id of each topic that a checkpoint names
	length      TopicLength      // the newest one
}

// NewLog returns an empty log.
func NewLog() *Log {
	return &Log{
		checkpoints: map[Track]Checkpoint{}, seen: map[int32]time.Time{}, drops: map[Drop]bool{},
		reactions: map[Reaction]DeclaredReaction{}, events: map[string]deploy.Members{}, lengths: map[string]int64{},
		bases: map[Track]*Basis{}, reached: map[Track]client.Offsets{}, instances: map[string]announcement{},
		backfills: map[string]backfillProgress{},
	}
}

// Apply adds a record. It skips one that it does not understand, which only repeats work.
func (l *Log) Apply(r *client.Record) {
	if id, isInstance := bytes.CutPrefix(r.Key, []byte(instancePrefix)); isInstance {
		l.applyInstance(string(id), r)
		return
	}
	var entry Entry
	if json.Unmarshal(r.Value, &entry) != nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if entry.Checkpoint != nil {
		l.checkpoints[Track{Partition: entry.Partition}], l.seen[entry.Partition] = *entry.Checkpoint, time.Now()
		l.bases[Track{Partition: entry.Partition}], l.reached[Track{Partition: entry.Partition}] = entry.Basis, entry.Reached
		for _, id := range entry.Checkpoint.TopicIDs {
			l.lengths[id] = max(l.lengths[id], *cmp.Or(entry.Events, new(int64(1))))
		}
	}
	if entry.Length != nil {
		l.length, l.lengths[entry.Length.ID] = *entry.Length, max(l.lengths[entry.Length.ID], entry.Length.Events)
	}
	if added := entry.Added; added != nil {
		l.checkpoints[Track{entry.Partition, added.Reaction}] = added.Checkpoint
		l.bases[Track{entry.Partition, added.Reaction}], l.reached[Track{entry.Partition, added.Reaction}] = entry.Basis, entry.Reached
	}
	if entry.Reaction != nil {
		entry.Reaction.Time = r.Time
		l.reactions[entry.Reaction.Reaction] = *entry.Reaction
	}
	if entry.Event != nil {
		l.events[entry.Event.Type] = entry.Event.Fields
	}
	if entry.Release != nil {
		id := entry.Release.ID()
		l.releases = append(slices.DeleteFunc(l.releases, func(d deploy.Description) bool { return d.ID() == id }), *entry.Release)
		l.deployedAt = r.Time
	}
	if entry.Backfill != nil {
		l.applyBackfill(entry.Backfill, entry.Partition)
	}
	if entry.Loss != nil {
		l.loss = *entry.Loss
	}
	if entry.Settled != nil {
		l.settled = entry.Settled
	}
	if entry.Routes != nil {
		l.routes.Store(entry.Routes)
	}
	if entry.Drop != nil {
		l.drops[*entry.Drop] = true
		l.dropped.Store(int64(len(l.drops)))
	}
}

// Checkpoint returns a track's newest checkpoint, and when the last one of its partition arrived.
func (l *Log) Checkpoint(t Track) (Checkpoint, time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.checkpoints[t], l.seen[t.Partition]
}

// Reached returns the offsets below which no input waits for a track, unless it is parked. It leaves out the topics
// that do not have the given ids.
func (l *Log) Reached(t Track, ids map[string]string, own string) client.Offsets {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.checkpoints[t]
	if reached := l.reached[t]; reached != nil {
		c.Offsets = reached
	}
	return c.Within(ids, own).Offsets
}

// Reactions returns the recorded reactions.
func (l *Log) Reactions() map[Reaction]DeclaredReaction {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.reactions)
}

// Releases returns the recorded releases in the order of their last starts.
func (l *Log) Releases() []deploy.Description {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.releases)
}

// DeployedAt returns when the last of the Releases was recorded.
func (l *Log) DeployedAt() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.deployedAt
}

// EarlierEvents returns the members of each event type that version 0.4 has recorded.
func (l *Log) EarlierEvents() map[string]deploy.Members {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.events)
}

// Routes returns the newest announcement of routes, or nil.
func (l *Log) Routes() *Routes { return l.routes.Load() }

// Drops returns the number of drops, which only grows.
func (l *Log) Drops() int64 { return l.dropped.Load() }

// HasDrop reports whether the log has a drop.
func (l *Log) HasDrop(d Drop) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.drops[d]
}

// DroppedEvents returns the sorted positions of the dropped events in the topics with these ids.
func (l *Log) DroppedEvents(idOf func(topic string) string) (list []state.RecordPosition) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for d := range l.drops {
		if d.InputTime == 0 && d.TopicID == idOf(d.Topic) {
			list = append(list, d.RecordPosition)
		}
	}
	slices.SortFunc(list, progress.Compare)
	return list
}

// Length returns the name that the service's topic had last, and the most events that were seen under an id.
func (l *Log) Length(id string) (topic string, events int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.length.Topic, l.lengths[id]
}

// CompareTopic fails if the service's topic has replaced a longer one. It reports any other replacement
// as unconfirmed, until the log has the new topic's length.
func (l *Log) CompareTopic(present TopicLength, checkpointTopic string) (unconfirmed bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var ids []string
	if l.length.Topic == present.Topic {
		ids = append(ids, l.length.ID)
	}
	for _, c := range l.checkpoints {
		ids = append(ids, c.TopicIDs[present.Topic])
	}
	for _, known := range ids {
		if known != present.ID && present.Events < l.lengths[known] {
			return false, fmt.Errorf("topic %s was deleted with at least %d events, and now has %d: stop all instances, and run 'stela topic restore %[1]s --as %[1]s --from BACKUP'; "+
				"if that lacks events, restore the whole cluster; to start over, delete the topic %[4]s and reset all services that react to this one, which would take new decisions for repeats",
				present.Topic, l.lengths[known], present.Events, checkpointTopic)
		}
	}
	replaced := slices.ContainsFunc(ids, func(known string) bool { return known != "" && known != present.ID })
	return replaced && l.length.ID != present.ID, nil
}
