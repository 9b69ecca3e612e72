package tags

import (
	"context"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// A ConditionError says that an event matches the condition of an append. It wraps
// apierr.ErrVersionConflict, since it promises the same: the append is not stored.
type ConditionError struct{ Offset record.Offset }

// Error names the event's position.
func (e *ConditionError) Error() string {
	return fmt.Sprintf("the event at position %d matches the condition; read again and decide again", e.Offset+1)
}

// Unwrap returns apierr.ErrVersionConflict.
func (e *ConditionError) Unwrap() error { return apierr.ErrVersionConflict }

// A Condition rejects an append if a matching event follows a position. It remembers how far it was
// checked, and is for one goroutine at a time.
type Condition struct {
	// Identity stands for the append's events. It is indexed like a tag of the first one, so that a
	// retry is recognized instead of conflicting with its own events.
	Identity index.TagHash
	// Stored is the offset at which Check has found an earlier attempt, or -1.
	Stored record.Offset
	// Failure is set if an event matches as well. It counts if the append turns out to differ from that attempt.
	Failure *ConditionError

	matcher       Matcher
	matchesItself bool
	next          record.Offset // the first offset that is not checked yet
}

// NewCondition returns a condition on the events from an offset on. identity is a text that only
// retries of this append share, and matchesItself says that the query selects one of its events.
func NewCondition(query Query, from record.Offset, identity string, matchesItself bool) *Condition {
	return &Condition{Identity: hash(ofIdentity, identity), Stored: -1, matcher: query.Matcher(), matchesItself: matchesItself, next: from}
}

// Check continues the check up to end, which lies between two batches. It returns a *ConditionError
// if an event matches and the append is not a retry.
func (c *Condition) Check(ctx context.Context, seek Seeker, end record.Offset) (err error) {
	if c.Stored >= 0 || c.next >= end {
		return nil
	}
	var found []record.Offset
	for rest := (Range{c.next, end}); found == nil && !rest.Empty(); {
		if ctx.Err() != nil {
			return fmt.Errorf("the condition was checked up to position %d of %d: %w", rest.From, end, apierr.ErrTimedOut)
		}
		if found, rest, err = c.matcher.Search(seek, rest, false, 1); err != nil {
			return err
		}
	}
	// An earlier attempt passed the same condition, so it cannot lie after a match.
	if found != nil || !c.matchesItself {
		if c.Stored, err = seek(c.Identity, c.next, false); err != nil {
			return fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
	}
	if found != nil {
		if c.Failure = (&ConditionError{Offset: found[0]}); c.Stored < 0 {
			return c.Failure
		}
	}
	c.next = end
	return nil
}
