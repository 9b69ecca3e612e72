package transfer

import (
	"context"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/server/imports"
)

// A key moves to another partition when its topic grows, and an export has one partition after the other.
// If the import joins the key's records again, it has to restore their order, for which only their times
// are left. It does so without holding records in memory, by reading the source in several passes.

// maxPasses is more than a topic needs that has grown a few times.
const maxPasses = 16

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
		if !imports.AssignPasses(records, passOf, maxPasses) {
			return command.WithHint(fmt.Errorf("key %.100q is in several partitions of the source, and its times give no clear order, so nothing was imported", key.Key),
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
func findMovedKeys(ctx context.Context, source Source) (map[imports.TopicKey][]imports.Sighting, error) {
	scan := func(visit func(imports.TopicKey, imports.Sighting)) error {
		line := int64(0)
		_, err := source(ctx, func(r *recordline.Record) error {
			line++
			if key, s, ok := imports.SightingOf(r, line); ok {
				visit(key, s)
			}
			return nil
		})
		return err
	}
	seed, partitions, moved := maphash.MakeSeed(), map[uint64]int32{}, map[imports.TopicKey][]imports.Sighting{}
	err := scan(func(key imports.TopicKey, s imports.Sighting) {
		hash := maphash.Comparable(seed, key)
		if first, seen := partitions[hash]; !seen {
			partitions[hash] = s.Partition
		} else if first != s.Partition {
			moved[key] = nil
		}
	})
	if err != nil || len(moved) == 0 {
		return nil, err
	}
	return moved, scan(func(key imports.TopicKey, s imports.Sighting) {
		if records, ok := moved[key]; ok {
			moved[key] = append(records, s)
		}
	})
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
