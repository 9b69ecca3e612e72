package transfer

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/recordline"
)

// A key moves to another partition when its topic grows, and an export has one partition after the other.
// If the import joins the key's records again, it has to restore their order, for which only their times
// are left. It does so without holding records in memory, by reading the source in several passes.

// maxPasses is more than a topic needs that has grown a few times.
const maxPasses = 16

// A topicKey is a key in one of the topics that a source was read from.
type topicKey struct{ topic, key string }

// A sighting is a record of a key that is in several partitions.
type sighting struct {
	line      int64 // counts the records of the source
	timestamp int64 // -1 if it has none
	partition int32
}

// orderKeys makes the source yield each key's records in the order in which they were written.
func (j *job) orderKeys(ctx context.Context) error {
	if len(j.survey.all.byPartition) < 2 || j.keepsPartitions() && (!j.isEventStore || !j.survey.unhashed) {
		return nil
	}
	j.Progress("checking the order of keys", 0, 0)
	moved, err := findMovedKeys(ctx, j.Source)
	if err != nil || len(moved) == 0 {
		return err
	}
	passOf := map[int64]int{}
	for key, records := range moved {
		if !assignPasses(records, passOf) {
			return command.WithHint(fmt.Errorf("key %.100q is in several partitions of the source, and its times give no clear order, so nothing was imported", key.key),
				"keep the partitions in an ordinary topic, or sort the lines yourself and pass them through \"jq -c 'del(.partition, .offset)'\"")
		}
	}
	j.Note("%d keys are in several partitions of the source; their records are joined in the order of their times", len(moved))
	if len(passOf) > 0 {
		j.Source = inPasses(j.Source, passOf)
	}
	return nil
}

// findMovedKeys returns the records of the keys that are in several partitions.
func findMovedKeys(ctx context.Context, source Source) (map[topicKey][]sighting, error) {
	scan := func(visit func(topicKey, sighting)) error {
		line := int64(0)
		_, err := source(ctx, func(r *recordline.Record) error {
			if line++; r.Key != nil && r.IsCopy() && r.Partition >= 0 && !r.IsAborted() {
				s := sighting{line, r.Timestamp, r.Partition}
				if r.Untimed {
					s.timestamp = -1
				}
				visit(topicKey{r.Topic, string(r.Key)}, s)
			}
			return nil
		})
		return err
	}
	seed, partitions, moved := maphash.MakeSeed(), map[uint64]int32{}, map[topicKey][]sighting{}
	err := scan(func(key topicKey, s sighting) {
		hash := maphash.Comparable(seed, key)
		if first, seen := partitions[hash]; !seen {
			partitions[hash] = s.partition
		} else if first != s.partition {
			moved[key] = nil
		}
	})
	if err != nil || len(moved) == 0 {
		return nil, err
	}
	return moved, scan(func(key topicKey, s sighting) {
		if records, ok := moved[key]; ok {
			moved[key] = append(records, s)
		}
	})
}

// assignPasses notes the lines of one key that have to wait for a later pass than the first. It returns
// false if the times are missing, are equal in two partitions, or contradict a partition's own order.
func assignPasses(records []sighting, passOf map[int64]int) bool {
	slices.SortFunc(records, func(a, b sighting) int {
		return cmp.Or(cmp.Compare(a.timestamp, b.timestamp), cmp.Compare(a.line, b.line))
	})
	pass, previous, lastIn := 0, int64(0), map[int32]int64{}
	for len(records) > 0 {
		// While the key stays in one partition, the offsets decide, so the clocks of producers may differ.
		n := 1
		for n < len(records) && records[n].partition == records[0].partition {
			n++
		}
		if records[0].timestamp < 0 || n < len(records) && records[n].timestamp == records[n-1].timestamp {
			return false
		}
		slices.SortFunc(records[:n], func(a, b sighting) int { return cmp.Compare(a.line, b.line) })
		for _, s := range records[:n] {
			if s.line < lastIn[s.partition] {
				return false
			}
			if s.line < previous {
				pass++
			}
			if previous, lastIn[s.partition] = s.line, s.line; pass > 0 {
				passOf[s.line] = pass
			}
		}
		records = records[n:]
	}
	return pass < maxPasses
}

// inPasses returns a source that yields each line in its pass.
func inPasses(source Source, passOf map[int64]int) Source {
	last := slices.Max(slices.Collect(maps.Values(passOf)))
	return func(ctx context.Context, visit func(*recordline.Record) error) (topic *recordline.Topic, err error) {
		for pass := 0; pass <= last && err == nil; pass++ {
			line := int64(0)
			topic, err = source(ctx, func(r *recordline.Record) error {
				if line++; passOf[line] != pass {
					return nil
				}
				return visit(r)
			})
		}
		return topic, err
	}
}
