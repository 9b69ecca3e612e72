package registry

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/stela-db/stela/internal/history"
	"github.com/stela-db/stela/log/record"
)

// maxStateBytes keeps a producer that registers ever new schemas from using up the memory of all nodes.
const maxStateBytes = 256 << 20

// A state is the fold of a topic's records up to an offset. Its methods hold the lock only briefly, so a slow
// decision delays no lookup. The slices in its maps are replaced and never changed, so callers may keep them.
type state struct {
	topic record.TopicID

	mu       sync.RWMutex // guards the fields below
	end      record.Offset
	subjects map[string][]*version // by ascending number
	ids      map[int32][]*version  // in the order of the log
	guids    map[guid][]int32
	configs  map[string]config // by subject; "" is the global one
	modes    map[string]string // likewise
	// spellings has the keys of other registries that differ from Confluent's. A deletion has to remove them all.
	spellings map[key][]string
	skipped   int
	bytes     int // of the records of all versions
	// texts has the text that counts for each id, or is nil until a registration needs it. Each new schema is compared
	// with all of them, and following the pointers in ids would take most of that time.
	texts []idText

	highestID int32
	retired   map[int32]guid // the ids of permanently deleted schemas
	history   history.ID     // the last one for which the ids have skipped ahead
	issuer    string         // the ID of the topic whose registry has given out the highest id; empty for any other
}

type idText struct {
	id   int32
	text string
}

func newState(topic record.TopicID) *state {
	return &state{
		topic: topic, subjects: map[string][]*version{}, ids: map[int32][]*version{}, guids: map[guid][]int32{},
		configs: map[string]config{}, modes: map[string]string{}, spellings: map[key][]string{}, retired: map[int32]guid{},
	}
}

// apply folds the records up to an end. Readers see all of them or none.
func (s *state) apply(entries []entry, end record.Offset) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range entries {
		s.applyEntry(&entries[i])
	}
	s.end = end
}

func (s *state) applyEntry(e *entry) {
	k := e.key
	if k.Type == "" {
		s.skipped++
		return
	}
	if e.spelling != "" && k.Type != typeNoop {
		if remove(s.spellings, k, e.spelling); e.value != nil {
			add(s.spellings, k, e.spelling)
		}
	}
	switch value := e.value.(type) {
	case *version:
		s.put(value)
	case config:
		s.configs[k.Subject] = value
	case modeValue:
		s.modes[k.Subject] = value.Mode
	case place:
		s.deleteSoftly(k.Subject, value.Version)
	case note:
		s.applyNote(value)
	case nil:
		switch k.Type {
		case typeSchema:
			s.drop(k.Subject, k.Version)
		case typeConfig:
			delete(s.configs, k.Subject)
		case typeMode:
			delete(s.modes, k.Subject)
		}
	}
}

func (v version) asDeleted() *version {
	v.deleted = true
	return &v
}

// deleteSoftly marks the versions of a subject up to a number.
func (s *state) deleteSoftly(subject string, through int32) {
	versions := slices.Clone(s.subjects[subject])
	for i, v := range versions {
		if v.number <= through && !v.deleted {
			uses := slices.Clone(s.ids[v.id])
			versions[i] = v.asDeleted()
			uses[slices.Index(uses, v)] = versions[i]
			s.subjects[subject], s.ids[v.id] = versions, uses
		}
	}
}

func (s *state) put(v *version) {
	s.drop(v.subject, v.number)
	if known := last(s.ids[v.id]); known != nil && known.guid == v.guid && known.Type == v.Type {
		v.schema = known.schema // Subjects share the memory.
	}
	versions := s.subjects[v.subject]
	if i, _ := search(versions, v.number); i < len(versions) {
		s.subjects[v.subject] = slices.Insert(slices.Clip(versions), i, v)
	} else {
		add(s.subjects, v.subject, v)
	}
	s.reindex(v.id, func() { add(s.ids, v.id, v) })
	s.highestID, s.bytes = max(s.highestID, v.id), s.bytes+v.bytes
}

func (s *state) drop(subject string, number int32) {
	if v := find(s.subjects[subject], number); v != nil {
		s.bytes -= v.bytes
		remove(s.subjects, subject, v)
		s.reindex(v.id, func() { remove(s.ids, v.id, v) })
	}
}

// reindex keeps guids and texts true while the versions of an id change. If another registry has given the id
// to several schemas, the last one counts, as it did there.
func (s *state) reindex(id int32, change func()) {
	before := last(s.ids[id])
	change()
	after := last(s.ids[id])
	if before != nil && after != nil && before.schema == after.schema {
		return
	}
	if before != nil {
		remove(s.guids, before.guid, id)
		s.texts = nil
	}
	if after != nil {
		add(s.guids, after.guid, id)
		if s.texts != nil {
			s.texts = append(s.texts, idText{id, after.Text})
		}
	}
}

// add may use the capacity of the old slice, which no reader looks at.
func add[K, V comparable](m map[K][]V, k K, value V) { m[k] = append(m[k], value) }

func remove[K, V comparable](m map[K][]V, k K, value V) {
	if m[k] = slices.DeleteFunc(slices.Clone(m[k]), func(v V) bool { return v == value }); len(m[k]) == 0 {
		delete(m, k)
	}
}

func search(versions []*version, number int32) (int, bool) {
	return slices.BinarySearchFunc(versions, number, func(v *version, n int32) int { return cmp.Compare(v.number, n) })
}

// find returns one of a subject's versions, or nil. The number may be latest.
func find(versions []*version, number int32) *version {
	if number == latest {
		return last(versions)
	}
	if i, found := search(versions, number); found {
		return versions[i]
	}
	return nil
}

func last(versions []*version) *version {
	if len(versions) == 0 {
		return nil
	}
	return versions[len(versions)-1]
}

func filter(versions []*version, keep func(*version) bool) []*version {
	return slices.DeleteFunc(slices.Clone(versions), func(v *version) bool { return !keep(v) })
}

func live(versions []*version) []*version {
	return filter(versions, func(v *version) bool { return !v.deleted })
}

// folded returns the offset after the last record of the state.
func (s *state) folded() record.Offset {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.end
}

// isFull reports whether the registry may get no further versions.
func (s *state) isFull() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.bytes >= maxStateBytes
}

// versions returns the versions of a subject, including those that are softly deleted. So do all methods below.
func (s *state) versions(subject string) []*version {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.subjects[subject]
}

// uses returns the versions that have an id.
func (s *state) uses(id int32) []*version {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.ids[id]
}

// all returns the versions of each subject, in no order.
func (s *state) all() [][]*version {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.Collect(maps.Values(s.subjects))
}

func (s *state) withGUID(g guid) []*version {
	s.mu.RLock()
	defer s.mu.RUnlock()
	var versions []*version
	for _, id := range s.guids[g] {
		versions = append(versions, s.ids[id]...)
	}
	return versions
}

// holders returns the version that counts for each id whose text contains all of some words, in no order.
func (s *state) holders(words []string) (versions []*version) {
	for _, t := range s.allTexts() {
		if slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(t.text, word) }) {
			continue
		}
		if v := last(s.uses(t.id)); v != nil {
			versions = append(versions, v)
		}
	}
	return versions
}

func (s *state) allTexts() []idText {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.texts == nil {
		for id, uses := range s.ids {
			s.texts = append(s.texts, idText{id, last(uses).Text})
		}
	}
	return s.texts
}

// configured returns the subjects that have a config or a mode, even if they have no version.
func (s *state) configured() []string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.AppendSeq(slices.Collect(maps.Keys(s.configs)), maps.Keys(s.modes))
}

// referrers returns the versions that refer to one of some versions of a subject.
func (s *state) referrers(targets []*version) (found []*version) {
	isTarget := func(r reference) bool { return r.Subject == targets[0].subject && find(targets, r.Version) != nil }
	for _, versions := range s.all() {
		for _, v := range versions {
			if slices.ContainsFunc(v.References, isTarget) {
				found = append(found, v)
			}
		}
	}
	return found
}

// tombstones returns the records that remove a key in all its spellings.
func (s *state) tombstones(k key) []Record {
	s.mu.RLock()
	defer s.mu.RUnlock()
	records := []Record{{Key: k.encode()}}
	for _, spelling := range s.spellings[k] {
		records = append(records, Record{Key: []byte(spelling)})
	}
	return records
}

// settings returns what is set for a subject itself, or for all if the subject is empty.
func (s *state) settings(subject string) (_ *config, mode string) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if c, ok := s.configs[subject]; ok {
		return &c, s.modes[subject]
	}
	return nil, s.modes[subject]
}
