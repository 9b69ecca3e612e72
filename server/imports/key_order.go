package imports

import (
	"cmp"
	"maps"
	"slices"

	"github.com/stela-db/stela/internal/recordline"
)

// A TopicKey is a key in one of the topics that an input was read from.
type TopicKey struct{ Topic, Key string }

// A Sighting says where and when a key had a record.
type Sighting struct {
	line      int64 // counts the records of the input
	timestamp int64 // -1 if it has none
	Partition int32
}

// SightingOf describes a line of an input, if that is a committed copy with a key and a partition.
func SightingOf(r *recordline.Record, line int64) (key TopicKey, s Sighting, ok bool) {
	if r.Key == nil || !r.IsCopy() || r.Partition < 0 || r.IsAborted() {
		return key, s, false
	}
	if s = (Sighting{line, r.Timestamp, r.Partition}); r.Untimed {
		s.timestamp = -1
	}
	return TopicKey{r.Topic, string(r.Key)}, s, true
}

// Order returns the indexes of records so that a key from several partitions has its original order.
// It also returns the keys whose order is unclear, which stay as they are.
func Order(records []*recordline.Record) (order []int, unclear []string) {
	order = make([]int, len(records))
	byKey, passOf := map[TopicKey][]Sighting{}, map[int64]int{}
	for i, r := range records {
		order[i] = i
		if key, s, ok := SightingOf(r, int64(i)); ok {
			byKey[key] = append(byKey[key], s)
		}
	}
	for key, seen := range byKey {
		if !slices.ContainsFunc(seen, func(s Sighting) bool { return s.Partition != seen[0].Partition }) {
			continue
		}
		if passes := map[int64]int{}; AssignPasses(seen, passes, len(seen)) {
			maps.Copy(passOf, passes)
		} else {
			unclear = append(unclear, key.Key)
		}
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(passOf[int64(a)], passOf[int64(b)]) })
	return order, unclear
}

// AssignPasses notes the lines of one key that have to wait for a later pass over the input. It returns
// false if the times are missing, are equal in two partitions, or contradict a partition's own order,
// and if maxPasses are too few.
func AssignPasses(records []Sighting, passOf map[int64]int, maxPasses int) bool {
	slices.SortFunc(records, func(a, b Sighting) int {
		return cmp.Or(cmp.Compare(a.timestamp, b.timestamp), cmp.Compare(a.line, b.line))
	})
	pass, previous, lastIn := 0, int64(0), map[int32]int64{}
	for len(records) > 0 {
		// While the key stays in one partition, the offsets decide, so the clocks of producers may differ.
		n := 1
		for n < len(records) && records[n].Partition == records[0].Partition {
			n++
		}
		if records[0].timestamp < 0 || n < len(records) && records[n].timestamp == records[n-1].timestamp {
			return false
		}
		slices.SortFunc(records[:n], func(a, b Sighting) int { return cmp.Compare(a.line, b.line) })
		for _, s := range records[:n] {
			if s.line < lastIn[s.Partition] {
				return false
			}
			if s.line < previous {
				pass++
			}
			if previous, lastIn[s.Partition] = s.line, s.line; pass > 0 {
				passOf[s.line] = pass
			}
		}
		records = records[n:]
	}
	return pass < maxPasses
}
