package imports

import (
	"cmp"
	"slices"

	"github.com/stela-db/stela/internal/recordline"
)

// A Matcher judges the lines of one input in their order. Each stored record matches one line at most,
// since equal lines may be different records.
type Matcher struct {
	stored *Stored
	taken  []bool  // like Stored.records
	passed []int32 // like Stored.byIdentity: at the first of equal records, how many are known to be taken
	// cleared has, by key, the origin of a line that is the stream's last erased event or a later one.
	// What follows it in the source is therefore not erased.
	cleared       map[string]origin
	matchedErased map[string]int64 // by key
	// markers has, by key, the origin of the line that is the marker of the stream's whole erasure.
	markers map[string]origin
}

// An origin is where a copy was read from.
type origin struct {
	topic string
	Position
}

func originOf(r *recordline.Record) origin { return origin{r.Topic, Position{r.Partition, r.Offset}} }

func (o origin) follows(earlier origin) bool {
	return o.topic == earlier.topic && o.Partition == earlier.Partition && o.Offset > earlier.Offset
}

// NewMatcher begins a pass over an input. No record may be added afterwards.
func (s *Stored) NewMatcher() *Matcher {
	if s.byIdentity == nil {
		s.byIdentity = make([]int32, len(s.records))
		for i := range s.byIdentity {
			s.byIdentity[i] = int32(i)
		}
		slices.SortFunc(s.byIdentity, func(a, b int32) int {
			return cmp.Or(compareRecords(&s.records[a].fingerprint, &s.records[b].fingerprint), cmp.Compare(a, b))
		})
	}
	return &Matcher{
		stored: s, taken: make([]bool, len(s.records)), passed: make([]int32, len(s.records)),
		cleared: map[string]origin{}, matchedErased: map[string]int64{}, markers: map[string]origin{},
	}
}

// Match judges the next line, which a copy that has kept its offset would have at the expected position.
// For Present, MaybePresent and ReusedID, it also returns where the topic has the record.
func (m *Matcher) Match(r *recordline.Record, expected Position) (Verdict, Position) {
	s := m.stored
	line := s.fingerprintOf(r)
	hasErasure := s.isEvent(r) && s.erasures[string(r.Key)] != nil
	if i, found := m.find(r, &line, expected); found {
		m.taken[i] = true
		if hasErasure && r.IsCopy() {
			m.passErasure(r, &s.records[i])
		}
		return s.judge(r, line, &s.records[i].fingerprint), s.records[i].Position
	}
	if s.SetsTimes && s.Renumbered && r.IsCopy() {
		if i, found := m.findFree(&line, compareIdentities); found {
			m.taken[i] = true
			return MaybePresent, s.records[i].Position
		}
	}
	if hasErasure && !line.hasID && !line.erased {
		if earlier, ok := m.cleared[string(r.Key)]; !ok || !originOf(r).follows(earlier) {
			return MaybeErased, Position{}
		}
	}
	if hasErasure && m.precedesErasure(r) {
		return BeforeErasure, Position{}
	}
	return Missing, Position{}
}

// precedesErasure reports whether a line is a copy that is older than the erasure of its whole stream.
// Producers choose the times of their events, so the order in the source decides if that has the marker.
func (m *Matcher) precedesErasure(r *recordline.Record) bool {
	whole := m.stored.erasures[string(r.Key)].whole
	if whole == nil || !r.IsCopy() || r.Untimed || r.Timestamp >= whole.timestamp {
		return false
	}
	marker, ok := m.markers[string(r.Key)]
	return !ok || !originOf(r).follows(marker)
}

// passErasure notes a match in a stream with an erasure. The erased events of one batch look alike
// without ids, so a match with one of them proves nothing until all have their lines.
func (m *Matcher) passErasure(r *recordline.Record, match *storedRecord) {
	key := string(r.Key)
	e := m.stored.erasures[key]
	if e.whole != nil && match.Offset == e.whole.offset {
		m.markers[key] = originOf(r)
	}
	if match.Offset <= e.last {
		m.matchedErased[key]++
	}
	isCertain := match.hasID || !match.erased && !r.IsErased() || m.matchedErased[key] >= e.count
	if isCertain && match.Offset >= e.last {
		m.cleared[key] = originOf(r)
	}
}

// find returns the index of the stored record that a line stands for.
func (m *Matcher) find(r *recordline.Record, line *fingerprint, expected Position) (int, bool) {
	s := m.stored
	mayHaveMoved := s.Renumbered && r.IsCopy() && !r.Untimed
	if mayHaveMoved && line.erased && !line.hasID { // The source may have erased the event since the topic got it.
		for _, i := range s.byRemains[line.remains] {
			if !m.taken[i] {
				return i, true
			}
		}
	}
	// Events with equal ids match in their order, since shifted offsets would pair the wrong ones.
	byPosition := r.IsCopy() && (!line.hasID || !s.Renumbered || r.Key == nil)
	if i, found := s.indexOf(expected); found && byPosition && !m.taken[i] && s.judge(r, *line, &s.records[i].fingerprint) == Present {
		return i, true
	}
	if !line.hasID && !mayHaveMoved {
		return 0, false
	}
	return m.findFree(line, compareRecords)
}

// findFree returns the index of the first record that equals a line and has matched no other.
func (m *Matcher) findFree(line *fingerprint, by func(a, b *fingerprint) int) (int, bool) {
	s := m.stored
	compare := func(i int32, line *fingerprint) int { return by(&s.records[i].fingerprint, line) }
	first, found := slices.BinarySearchFunc(s.byIdentity, line, compare)
	if !found {
		return 0, false
	}
	for _, i := range s.byIdentity[first+int(m.passed[first]):] {
		if compare(i, line) != 0 {
			break
		}
		if !m.taken[i] {
			return int(i), true
		}
		m.passed[first]++
	}
	return 0, false
}
