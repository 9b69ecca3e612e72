package httpapi

import (
	"cmp"
	"errors"
	"strings"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/history"
	"github.com/stela-db/stela/server/internal/events/subscription"
)

// A backward read moves away from the newest event that its client has seen, but an append's condition
// needs that event's position. In a topic with one partition, the cursor of such a read therefore has
// a second cursor after seenSeparator, which says where the first page began.
const seenSeparator = "."

// A place is a parsed cursor or position.
type place struct {
	offsets []int64 // by partition, at which a read continues
	seen    int64   // the position after the newest event that the client has passed in partition 0
}

// issue returns a cursor as clients get it.
func (h *histories) issue(cursor string) string { return h.mark(subscription.PackCursor(cursor)) }

// parseCursor parses an issued cursor, provided that the present history shares its offsets.
func (h *histories) parseCursor(topic subscription.Topic, marked string) (place, error) {
	text, id := history.Cut(marked)
	cursor, newest, isBackward := strings.Cut(text, seenSeparator)
	offsets, err := subscription.ParseCursor(topic, cursor)
	seen := offsets
	if err == nil && isBackward {
		seen, err = subscription.ParseCursor(topic, newest)
	}
	if err != nil {
		return place{}, cursorProblem(err)
	}
	lineage := h.lineage()
	return place{offsets, seen[0]}, cmp.Or(lineage.Check(id, topic.ID(), 0, offsets...), lineage.Check(id, topic.ID(), 0, seen...))
}

// cursorProblem returns the response to an error that may concern a cursor.
func cursorProblem(err error) error {
	switch {
	case errors.Is(err, subscription.ErrInvalidCursor):
		return newProblem(fasthttp.StatusBadRequest, "invalid-cursor", "invalid cursor", "%v", err)
	case errors.Is(err, subscription.ErrCursorAhead):
		p := newProblem(fasthttp.StatusServiceUnavailable, "cursor-not-reached", "the node is behind the cursor; use another", "%v", err)
		p.RetryAfter = 1
		return p
	}
	return err
}
