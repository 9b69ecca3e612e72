package subscription

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/apierr"
)

// versionsPerLookup is how many neighboring versions of a stream are taken from the index at once.
const versionsPerLookup = 16

// setVersions gives events of one partition their versions, which records do not carry.
func setVersions(topic Topic, events []Event) error {
	queries := make([]index.VersionQuery, len(events))
	for i := range events {
		e := &events[i]
		e.Version, queries[i] = -1, index.VersionQuery{Key: e.Key, Offset: e.Offset, Version: &e.Version}
	}
	if len(events) > versionsPerLookup { // A subscriber that keeps up gets few events, whose versions are in memory.
		if err := topic.FindStoredVersions(events[0].Partition, queries); err != nil {
			return err
		}
	}
	known := map[string][]index.StreamVersion{} // the result of each stream's last lookup
	for i := range events {
		e := &events[i]
		if e.Version >= 0 {
			continue
		}
		versions := known[string(e.Key)]
		at, found := findOffset(versions, e.Offset)
		if !found {
			var err error
			if versions, err = versionsAround(topic, e, versions); err != nil {
				return err
			}
			known[string(e.Key)] = versions
			at, _ = findOffset(versions, e.Offset)
		}
		e.Version = versions[at].Version
	}
	return nil
}

// VersionAt returns the version of the event at an offset.
func VersionAt(topic Topic, partition int32, key []byte, offset record.Offset) (int64, error) {
	events := []Event{{Key: key}}
	events[0].Partition, events[0].Offset = partition, offset
	err := setVersions(topic, events)
	return events[0].Version, err
}

func findOffset(versions []index.StreamVersion, offset record.Offset) (int, bool) {
	return slices.BinarySearchFunc(versions, offset, func(v index.StreamVersion, offset record.Offset) int {
		return cmp.Compare(v.Offset, offset)
	})
}

// versionsAround returns ascending versions that include the event's. The index maps versions to
// offsets, and both grow together, so this is a binary search. Its first guess is right for most
// reads: the versions after the previous lookup, or else the newest ones.
func versionsAround(topic Topic, e *Event, previous []index.StreamVersion) ([]index.StreamVersion, error) {
	low, high := int64(0), int64(e.Offset) // A version is never above its offset.
	from := int64(-1)
	if n := len(previous); n > 0 && previous[n-1].Offset < e.Offset {
		from = previous[n-1].Version + 1
	}
	for low <= high {
		versions, err := topic.Versions(e.Partition, e.Key, from, versionsPerLookup, from < 0)
		if err != nil {
			return nil, err
		}
		if from < 0 {
			slices.Reverse(versions)
		}
		at, found := findOffset(versions, e.Offset)
		switch {
		case found:
			return versions, nil
		case len(versions) == 0:
			high = from - 1
		case at == 0:
			high = min(high, versions[0].Version-1)
			if from >= 0 {
				high = min(high, from-1)
			}
		case at == len(versions):
			low = versions[at-1].Version + 1
		default:
			high = -1
		}
		from = max(low, low+(high-low-versionsPerLookup)/2)
	}
	return nil, fmt.Errorf("the record at offset %d of partition %d has no version: %w", e.Offset, e.Partition, apierr.ErrStorage)
}
