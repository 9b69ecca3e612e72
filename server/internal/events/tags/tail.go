package tags

import (
	"context"
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// tailPostings is how many hashes a Tail keeps at least. They have to cover the events that are
// applied while a request waits for the sequencer.
const tailPostings = 16 << 10

// ErrBehindTail means that a condition has to be checked against the index once more, because the
// Tail does not reach back to where the last check ended. Nothing was stored.
var ErrBehindTail = errors.New("the condition is behind the newest events")

// A Tail indexes the newest events that a shard's sequencer has accepted, including all that are
// not applied yet. The zero value is empty.
type Tail struct {
	older, newer index.Postings
	olderUntil   uint64 // no later proposal has events in older
}

// Trim forgets old events. Call it between batches, with the number of the proposal that is being
// built and that of the newest one whose outcome is known.
func (t *Tail) Trim(proposal, completed uint64) {
	if t.newer.Len() >= tailPostings && t.olderUntil <= completed {
		*t = Tail{older: t.newer, olderUntil: proposal}
	}
}

// Add adds hashes of a partition's newest event.
func (t *Tail) Add(partition record.Partition, offset record.Offset, hashes []index.TagHash) {
	for _, hash := range hashes {
		t.newer.Add(partition, hash, offset)
	}
}

// Check completes the check of a condition, for an append that would get the offset end.
func (t *Tail) Check(partition record.Partition, c *Condition, end record.Offset) error {
	if c.next > end {
		return fmt.Errorf("the condition starts after position %d, but the topic ends at %d; use the position of a read: %w", c.next, end, apierr.ErrInvalidRequest)
	}
	if c.Stored < 0 && c.next < min(t.older.First(partition), t.newer.First(partition), end) {
		// Records without a key add nothing. This empty mark shows that the tail is complete from here
		// on, or a steady flow of them would send the request back forever.
		t.newer.Add(partition, index.TagHash{}, end)
		return ErrBehindTail
	}
	return c.Check(context.Background(), func(hash index.TagHash, from record.Offset, _ bool) (record.Offset, error) {
		if offset := t.older.Seek(partition, hash, from, false); offset >= 0 {
			return offset, nil
		}
		return t.newer.Seek(partition, hash, from, false), nil
	}, end)
}
