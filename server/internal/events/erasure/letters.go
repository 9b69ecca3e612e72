package erasure

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/partitions/layout"
	"github.com/stela-db/stela/server/internal/queues/delivery"
)

// A dead letter may have a copy of an erased event, or a worker's error that quotes it. The leader
// searches its own replicas of the dead-letter topics for such letters, and their leaders erase them by
// position. Those erasures search in turn, for a queue may consume the letters of another.

// lettersPerCall bounds the erasures that one entry starts.
const lettersPerCall = 1000

// lettersDetail precedes the status of the letters that an erasure waits for.
const lettersDetail = "erasing dead letters: "

// A Partition is this node's replica of a partition in any shard.
type Partition interface {
	// CatchUp returns the replica's offsets once it has all that was acknowledged before the call.
	CatchUp(ctx context.Context) (start, end record.Offset, err error)
	// Scan calls visit for the records from one offset to before another, until it returns false.
	Scan(ctx context.Context, from, to record.Offset, visit func(*subscription.Event) bool) error
	// EraseRecords starts the erasures that have not been started. It returns the status of the first
	// one that is not done.
	EraseRecords(ctx context.Context, records []layout.ErasedRecord) (Status, error)
}

// foundLetters are the letters that one erasure waits for.
type foundLetters struct {
	redacted record.Index // of the erasure; another value needs another search
	own      *letterSet
	// orphans are the letters about deleted event stores, which all erasures of one search share. The set is empty for
	// the erasure of a letter, which would otherwise wait for itself.
	orphans *letterSet
}

func (f *foundLetters) isCurrent(e *layout.Erasure) bool {
	return f != nil && f.redacted == e.Redacted && !f.own.outdated && !f.orphans.outdated
}

// A letterSet has the letters whose erasures are not known to be done.
type letterSet struct {
	left     map[record.Partition][]layout.ErasedRecord
	outdated bool // One of their topics was deleted, so they need another search.
}

func newLetterSet() *letterSet {
	return &letterSet{left: map[record.Partition][]layout.ErasedRecord{}}
}

func (s *letterSet) add(letter layout.ErasedRecord) {
	s.left[letter.Partition] = append(s.left[letter.Partition], letter)
}

// letterTopics remembers which topics the letters in a partition are about, so that later searches read
// only a part of it, or nothing.
type letterTopics struct {
	end    record.Offset // the letters before it are known
	ranges map[string]offsetRange
}

// eraseLetters returns the erasures whose dead letters are erased. All nodes must have purged their
// events, because only then has each stored the letters that it made before the redaction.
func (l *leader) eraseLetters(ctx context.Context, erasures []layout.Erasure) (done []layout.Erasure, waitsFor string, failure error) {
	known, unsearched := l.letters, map[record.Partition][]*layout.Erasure{}
	l.letters = map[string]*foundLetters{}
	for i := range erasures {
		if e := &erasures[i]; known[e.Name()].isCurrent(e) {
			l.letters[e.Name()] = known[e.Name()]
		} else {
			unsearched[e.Partition] = append(unsearched[e.Partition], e)
		}
	}
	if len(unsearched) > 0 {
		failure = l.findLetters(ctx, unsearched)
	}
	awaited := map[*letterSet]bool{}
	for _, e := range erasures {
		found := l.letters[e.Name()]
		if found == nil {
			continue
		}
		for _, set := range []*letterSet{found.own, found.orphans} {
			if !awaited[set] {
				awaited[set] = true
				detail, err := l.awaitLetters(ctx, set)
				waitsFor, failure = cmp.Or(waitsFor, detail), cmp.Or(failure, err)
			}
		}
		if len(found.own.left)+len(found.orphans.left) == 0 {
			done = append(done, e)
		}
	}
	return done, waitsFor, failure
}

// awaitLetters starts the erasures of letters, and drops those that are done.
func (l *leader) awaitLetters(ctx context.Context, found *letterSet) (waitsFor string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, rpc.DefaultTimeout)
	defer cancel()
	for id, letters := range found.left {
		topic, _ := l.View().Partition(id)
		if topic == nil { // The next search takes the deletion into account.
			found.outdated = true
			return "", nil
		}
		p, err := l.Partition(id)
		if err != nil {
			return "", err
		}
		var pending []layout.ErasedRecord
		for part := range slices.Chunk(letters, lettersPerCall) {
			status, err := p.EraseRecords(ctx, part)
			if err != nil {
				return "", fmt.Errorf("erase dead letters: %w", err)
			}
			if !status.Done { // A letter in this shard reports what the last round has found here.
				pending, waitsFor = append(pending, part...), lettersDetail+strings.TrimPrefix(status.Detail, lettersDetail)
			}
		}
		if found.left[id] = pending; pending == nil {
			delete(found.left, id)
		}
	}
	return waitsFor, nil
}

// A letterSearch finds the letters about the erasures in one partition.
type letterSearch struct {
	*leader
	topic    string
	number   int32
	erasures []*layout.Erasure
	found    map[*layout.Erasure]*foundLetters

	// These two are read from the index when the first letter about the partition needs them.
	byOffset map[record.Offset]*layout.Erasure
	ends     map[string]target // by key: the stream's last erased event
}

// findLetters adds the erasures to l.letters, unless it fails.
func (l *leader) findLetters(ctx context.Context, byPartition map[record.Partition][]*layout.Erasure) error {
	view, err := l.Shard.ConfirmedView(ctx) // A dead-letter topic may just have been created.
	if err != nil {
		return err
	}
	var searches []*letterSearch
	found := map[*layout.Erasure]*foundLetters{}
	var orphans *orphanSearch
	for id, erasures := range byPartition {
		for _, e := range erasures {
			found[e] = &foundLetters{redacted: e.Redacted, own: newLetterSet(), orphans: newLetterSet()}
		}
		topic, number := view.Partition(id)
		if topic == nil {
			continue
		}
		searches = append(searches, &letterSearch{leader: l, topic: topic.Name, number: number, erasures: erasures, found: found})
		if !topic.Options.EventStore {
			continue
		}
		if orphans == nil {
			orphans = &orphanSearch{deleted: view.DeletedStores(), found: newLetterSet()}
		}
		for _, e := range erasures {
			found[e].orphans = orphans.found
		}
	}
	for topic := range view.Topics() {
		if !topic.Options.TakesDeadLetters || topic.Options.EventStore {
			continue
		}
		for _, info := range topic.Partitions {
			if err := l.searchPartition(ctx, view, info.Partition, searches, orphans); err != nil {
				return fmt.Errorf("search the dead letters: %w", err)
			}
		}
	}
	for e, letters := range found {
		l.letters[e.Name()] = letters
	}
	return nil
}

// searchPartition runs the searches in one partition of a dead-letter topic. orphans may be nil.
func (l *leader) searchPartition(
	ctx context.Context, view *meta.View, id record.Partition, searches []*letterSearch, orphans *orphanSearch,
) error {
	p, err := l.Partition(id)
	if err != nil {
		return err
	}
	start, end, err := p.CatchUp(ctx)
	if err != nil {
		return err
	}
	known := l.letterTopics[id]
	if known == nil {
		known = &letterTopics{ranges: map[string]offsetRange{}}
		l.letterTopics[id] = known
	}
	if err := known.extend(ctx, p, start, end); err != nil {
		return err
	}
	if orphans != nil {
		if err := orphans.scan(ctx, p, id, start, known); err != nil {
			return err
		}
	}
	for _, s := range searches {
		offsets := known.ranges[s.topic]
		if err := s.scan(ctx, p, id, max(start, offsets.from), offsets.to); err != nil {
			return err
		}
		for _, e := range s.erasures {
			// Letters that retention has removed cannot be searched, but their bytes may remain. Erasing the
			// last of them purges all. The erasures of letters leave that out, or they would wait for each other.
			if topic, _ := view.Partition(e.Partition); start > 0 && topic.Options.EventStore {
				s.found[e].own.add(layout.ErasedRecord{Partition: id, Offset: start - 1})
			}
		}
	}
	return nil
}

func (t *letterTopics) extend(ctx context.Context, p Partition, start, end record.Offset) error {
	return p.Scan(ctx, max(start, t.end), end, func(e *subscription.Event) bool {
		if subject, ok := delivery.SubjectOf(&record.Record{Headers: e.Headers}); ok {
			offsets, known := t.ranges[subject.Topic]
			if !known {
				offsets.from = e.Offset
			}
			t.ranges[subject.Topic] = offsetRange{offsets.from, e.Offset + 1}
		}
		t.end = e.Offset + 1
		return true
	})
}

func (s *letterSearch) scan(ctx context.Context, p Partition, id record.Partition, from, to record.Offset) (failure error) {
	source := s.erasures[0].Partition
	err := p.Scan(ctx, from, to, func(event *subscription.Event) bool {
		letter := record.Record{Key: event.Key, Value: event.Value, Headers: event.Headers}
		subject, ok := delivery.SubjectOf(&letter)
		if !ok || subject.Topic != s.topic || subject.Partition != s.number || id == source && subject.Offset >= event.Offset {
			return true
		}
		var e *layout.Erasure
		e, failure = s.erasureOf(letter.Key, subject.Offset)
		if e != nil { // Even a letter that quotes nothing may have had an uncommitted twin that did.
			s.found[e].own.add(layout.ErasedRecord{Partition: id, Offset: event.Offset, Timestamp: event.Timestamp})
		}
		return failure == nil
	})
	return cmp.Or(err, failure)
}

// erasureOf returns the erasure that covers the subject of a letter, or nil. Only the key of a copy
// identifies a record that was removed before its topic became an event store.
func (s *letterSearch) erasureOf(key []byte, offset record.Offset) (*layout.Erasure, error) {
	if s.byOffset == nil {
		s.byOffset, s.ends = map[record.Offset]*layout.Erasure{}, map[string]target{}
		for _, e := range s.erasures {
			if e.OfRecord {
				s.byOffset[e.Offset()] = e
			} else if err := s.eachEvent(e, 0, func(at record.Offset) { s.byOffset[at], s.ends[string(e.Key)] = e, target{at, e} }); err != nil {
				return nil, err
			}
		}
	}
	if last, ok := s.ends[string(key)]; ok && key != nil && offset <= last.offset {
		return last.erasure, nil
	}
	return s.byOffset[offset], nil
}
