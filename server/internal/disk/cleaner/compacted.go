package cleaner

import "github.com/stela-db/stela/log/record"

// Compacted is how far a partition is compacted. It is replicated, so the next leader goes on from there.
type Compacted struct {
	// Through is the offset before which no key has two records.
	Through record.Offset
	// Tombstones tell since when the older values of deleted keys are gone, oldest first.
	Tombstones []TombstoneMark
}

// A TombstoneMark says that all older values of the keys that were deleted before an offset were gone at a time. Once
// delete.retention.ms have passed since then, the tombstones before it can go, too.
type TombstoneMark struct {
	Before record.Offset
	At     int64 // milliseconds since 1970
}

// MaxTombstoneMarks bounds the marks. Those in between are forgotten, so a tombstone may stay for up to a seventh longer.
const MaxTombstoneMarks = 8

// expired returns the offset before which tombstones can be removed.
func (c *Compacted) expired(now, retention int64) record.Offset {
	before := record.Offset(0)
	for _, mark := range c.Tombstones {
		if mark.At <= now-retention {
			before = mark.Before
		}
	}
	return before
}

// advance returns the state after a pass that removed the tombstones before an offset.
func (c *Compacted) advance(through, removed record.Offset, now, retention int64) Compacted {
	next := Compacted{Through: through}
	for _, mark := range c.Tombstones {
		if mark.Before > removed {
			next.Tombstones = append(next.Tombstones, mark)
		}
	}
	n := len(next.Tombstones)
	if n >= 2 && (n == MaxTombstoneMarks || next.Tombstones[n-1].At-next.Tombstones[n-2].At < retention/(MaxTombstoneMarks-1)) {
		next.Tombstones = next.Tombstones[:n-1]
	}
	next.Tombstones = append(next.Tombstones, TombstoneMark{through, now})
	return next
}
