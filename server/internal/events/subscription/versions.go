package subscription

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// setVersions gives events of one partition their versions, which records do not carry.
func setVersions(topic Topic, events []Event) error {
	if len(events) == 0 {
		return nil
	}
	queries := make([]index.VersionQuery, len(events))
	for i := range events {
		e := &events[i]
		e.Version, queries[i] = -1, index.VersionQuery{Key: e.Key, Offset: e.Offset, Version: &e.Version}
	}
	if err := topic.FindVersions(events[0].Partition, queries); err != nil {
		return err
	}
	for i := range events {
		if e := &events[i]; e.Version < 0 {
			return fmt.Errorf("the record at offset %d of partition %d has no version: %w", e.Offset, e.Partition, apierr.ErrStorage)
		}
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
