package meta

import (
	"encoding/binary"
	"math"
	"slices"
	"strings"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/rows"
)

// A dead letter names its topic only by name, and outlives it. Users can no longer erase anything in a deleted event
// store, so every erasure redacts the letters about such topics. The letters about a deleted topic of jobs must stay,
// since they may be the only copies of those jobs. The metadata therefore remembers which names have belonged to event
// stores, and from when on.

// A deletedTopic is a deleted event store, or another deleted topic that had taken over the name of one.
type deletedTopic struct {
	id      record.TopicID
	isStore bool
	queues  []string // that consumed the event store at its deletion
}

// deletedKey orders the topics of one name by the time from which they had it, in milliseconds.
func deletedKey(name string, since int64) string {
	return string(binary.BigEndian.AppendUint64([]byte(name+"\x00"), uint64(max(since, 0))))
}

// append appends the ID, a byte that is 1 for an event store, and the number and names of the queues.
func (t *deletedTopic) append(dst []byte) []byte {
	var kind byte
	if t.isStore {
		kind = 1
	}
	dst = append(append(dst, t.id[:]...), kind)
	dst = binary.AppendUvarint(dst, uint64(len(t.queues)))
	for _, name := range t.queues {
		dst = rows.AppendString(dst, name)
	}
	return dst
}

func (d *decoder) deletedTopic() *deletedTopic {
	t := &deletedTopic{id: record.TopicID(d.array()), isStore: d.Byte() == 1}
	for range d.Count(1) {
		t.queues = append(t.queues, d.String())
	}
	return t
}

// deletedAt returns the last remembered topic that had taken a name by a time, or nil.
func deletedAt(deleted *sortedMap[string, *deletedTopic], name string, at int64) *deletedTopic {
	if found, ok := deleted.floor(deletedKey(name, at)); ok && strings.HasPrefix(found.key, name+"\x00") {
		return found.value
	}
	return nil
}

// rememberDeleted is part of the replay of a topic's deletion.
func (v *View) rememberDeleted(t *Topic, changed func(key, value []byte)) {
	if !v.Supports(RememberedStores) {
		return
	}
	since := t.Created.UnixMilli()
	previous := deletedAt(&v.deleted, t.Name, since)
	deleted := &deletedTopic{id: t.ID, isStore: isEventStore(t.Configs)}
	if !deleted.isStore && (previous == nil || !previous.isStore) {
		return
	}
	if deleted.isStore {
		deleted.queues = slices.Collect(v.queuesWith(t.ID, consumes))
	}
	// A copy is younger than the letters about its original. The original of a converted copy may have had jobs.
	if previous == nil && t.Configs[KeyCopyOrigin] != "" && !t.IsConverted() {
		since = 0
	}
	key := deletedKey(t.Name, since)
	v.deleted = v.deleted.put(key, deleted)
	changed(append([]byte{rowDeleted}, key...), deleted.append(nil))
}

// DeletedStores tells which dead letters are about deleted event stores. It is immutable.
type DeletedStores struct {
	view   *View
	topics sortedMap[string, *deletedTopic] // by deletedKey
	// restored has the event stores that were restored under the names of their originals, by the originals' IDs.
	restored map[record.TopicID]*Topic
}

// DeletedStores returns the remembered event stores, and the missing originals of restored ones. Those may have been
// deleted below the level of RememberedStores, or in another cluster. The cost grows with the number of topics.
func (v *View) DeletedStores() *DeletedStores {
	s := &DeletedStores{view: v, topics: v.deleted, restored: map[record.TopicID]*Topic{}}
	for t := range v.Topics() {
		name, id := t.RestoredFrom()
		if name == "" || !t.Options.EventStore || v.TopicByID(id) != nil {
			continue
		}
		if name == t.Name {
			s.restored[id] = t
		}
		if !s.HasName(name) && !t.IsConverted() { // The original of a converted copy may have had jobs.
			s.topics = s.topics.put(deletedKey(name, 0), &deletedTopic{id: id, isStore: true, queues: v.copyingQueues()})
		}
	}
	return s
}

// copyingQueues returns the names of the queues that ask for copies of events.
func (v *View) copyingQueues() (names []string) {
	for g := range v.Groups() {
		if g.asksForEvents() {
			names = append(names, g.Name)
		}
	}
	return names
}

func (g *Group) asksForEvents() bool {
	return g.IsQueue && g.Options.DeadLetterTopic != "" && g.Options.CopyDeadLetters && g.Options.CopiesEvents
}

// HasName reports whether any deleted event store had a name.
func (s *DeletedStores) HasName(name string) bool {
	return deletedAt(&s.topics, name, math.MaxInt64) != nil
}

// A LetterSubject is the record that a dead letter is about.
type LetterSubject struct {
	Topic     string
	Partition int32
	Offset    record.Offset
	Failed    int64 // the timestamp of the letter
}

// Had reports whether a record belonged to a deleted event store. That is not so if a restore has brought it back under
// the same name, because the erasures in the restored topic then find its letters by their offsets.
func (s *DeletedStores) Had(r LetterSubject) bool { return s.storeOf(r) != nil }

func (s *DeletedStores) storeOf(r LetterSubject) *deletedTopic {
	if live := s.view.TopicByName(r.Topic); live != nil && r.Failed >= live.Created.UnixMilli() {
		return nil
	}
	t := deletedAt(&s.topics, r.Topic, r.Failed)
	if t == nil || !t.isStore {
		return nil
	}
	if successor := s.restored[t.id]; successor != nil && successor.HasCopied(r.Partition, r.Offset) {
		return nil
	}
	return t
}

// KeepsCopy reports whether a queue has asked for a copy of a record that belonged to a deleted event store.
func (s *DeletedStores) KeepsCopy(g *Group, r LetterSubject) bool {
	t := s.storeOf(r)
	return t != nil && g.asksForEvents() && slices.Contains(t.queues, g.Name)
}

// KeepsCopies reports whether a queue has asked for copies of the events of any deleted event store.
func (s *DeletedStores) KeepsCopies(g *Group) bool {
	if !g.asksForEvents() {
		return false
	}
	for _, t := range s.topics.all() {
		if slices.Contains(t.queues, g.Name) {
			return true
		}
	}
	return false
}
