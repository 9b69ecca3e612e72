package streams

import (
	"bytes"
	"cmp"
	"fmt"
	"sort"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/tags"
)

// An Atomic describes an append to any number of streams that is stored whole or not at all.
type Atomic struct {
	// Expected may also name streams that get no event.
	Expected []Expectation
	// Condition may be nil. It needs a topic that indexes tags.
	Condition *tags.Condition
	// Written is set by the sequencer: each stream that gets events, with the last one's version.
	Written []index.Stream
}

// An Expectation is the version at which an append expects one stream.
type Expectation struct {
	Key     []byte
	Version Expected
}

// MakeAtomic turns a complete batch into an atomic append. b may be nil.
func (b *Batch) MakeAtomic(a *Atomic) *apierr.Rejection {
	if b == nil || len(b.records) != b.count || b.Conditional || b.partitions != 1 || a.Condition != nil && !b.IndexTags {
		return &apierr.Rejection{Err: fmt.Errorf("the batch or its topic does not allow an atomic append: %w", apierr.ErrInvalidRequest)}
	}
	b.atomic = a
	for _, e := range a.Expected {
		g, _ := b.groupForKey(e.Key)
		b.groups[g].expected = e.Version
	}
	if a.Condition != nil {
		b.tagFirst(a.Condition.Identity)
	}
	return nil
}

// CheckCondition checks the condition of a batch that would get the offset end, if it has one. Call
// it before Check.
func (sq *Sequencer) CheckCondition(p record.Partition, batch *Batch, end record.Offset) error {
	if batch.atomic == nil || batch.atomic.Condition == nil {
		return nil
	}
	return sq.tail.Check(p, batch.atomic.Condition, end)
}

// checkAtomic is Check for an atomic append. It examines all streams before it reports a conflict,
// because any of them may show that the append is a retry, whose expected versions are outdated.
func (sq *Sequencer) checkAtomic(p record.Partition, batch *Batch, proposal uint64) (original record.Offset, duplicate bool, err error) {
	var conflict *streamGroup
	for g := range batch.groups {
		group := &batch.groups[g]
		if err := sq.pin(p, group, proposal); err != nil {
			return 0, false, err
		}
		first, differs, err := sq.checkAppend(p, batch, group)
		if err != nil {
			return 0, false, err
		}
		if (differs || first != group.state.lastVersion+1) && (conflict == nil || group.isStale() && !conflict.isStale()) {
			conflict = group
		}
		batch.atomic.noteWritten(group, first)
	}
	original = batch.originalBatch()
	if c := batch.atomic.Condition; c != nil && c.Stored >= 0 {
		// The check of the condition stopped there, so the batch must not be accepted.
		original, conflict = c.Stored, cmp.Or(conflict, &batch.groups[0])
	}
	if conflict != nil && original >= 0 {
		if duplicate, err = sq.isStoredAt(p, batch, original); duplicate || err != nil {
			return original, duplicate, err
		}
	}
	if reused := sq.current.reused; reused != nil && (conflict == nil || !conflict.isStale()) {
		if c := batch.atomic.Condition; c != nil && c.Failure != nil {
			return 0, false, c.Failure
		}
		return 0, false, reused
	}
	if conflict == nil {
		return 0, false, nil
	}
	return 0, false, &ConflictError{Key: bytes.Clone(conflict.key), Expected: conflict.expected, Actual: conflict.state.lastVersion}
}

func (a *Atomic) noteWritten(group *streamGroup, first int64) {
	if n := int64(len(group.records)); n > 0 {
		a.Written = append(a.Written, index.Stream{Key: string(group.key), Version: first + n - 1})
	}
}

// isStoredAt reports whether all events of an atomic append are stored from an offset on, and notes
// their versions.
func (sq *Sequencer) isStoredAt(p record.Partition, batch *Batch, base record.Offset) (bool, error) {
	batch.atomic.Written = nil
	for g := range batch.groups {
		group := &batch.groups[g]
		if len(group.records) == 0 {
			continue
		}
		first, err := sq.versionFrom(p, group, base)
		if err != nil {
			return false, err
		}
		if stored, err := sq.countStored(p, batch, group, first); err != nil || stored < len(group.records) {
			return false, err
		}
		batch.atomic.noteWritten(group, first)
	}
	return true, nil
}

// versionFrom returns the first version of a stream at or after an offset.
func (sq *Sequencer) versionFrom(p record.Partition, group *streamGroup, offset record.Offset) (int64, error) {
	var failed error
	version := sort.Search(int(group.state.lastVersion+1), func(version int) bool {
		// A version that a recovery has given up counts as part of the event before it.
		event := lostEvent
		for ; event.offset < 0 && version >= 0 && failed == nil; version-- {
			event, failed = sq.versionOf(p, group, int64(version))
		}
		return event.offset >= offset
	})
	return int64(version), failed
}
