package httpapi

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/stela-db/stela/internal/history"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/cluster/meta"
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

// hasCursorForms reports whether every node reads packed cursors, and cursors with seenSeparator.
func (s *Server) hasCursorForms() bool {
	return s.config.Broker != nil && s.config.Broker.View().Supports(meta.CursorForms)
}

// issue returns a cursor as clients get it.
func (s *Server) issue(cursor string) string {
	if s.hasCursorForms() {
		cursor = subscription.PackCursor(cursor)
	}
	return s.mark(cursor)
}

// parseCursor parses an issued cursor, provided that the present history shares its offsets.
func (s *Server) parseCursor(topic subscription.Topic, marked string) (place, error) {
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
	lineage := s.lineage()
	return place{offsets, seen[0]}, cmp.Or(lineage.Check(id, topic.ID(), 0, offsets...), lineage.Check(id, topic.ID(), 0, seen...))
}

// parsePlace parses a cursor or a position. Call awaitAcknowledged first.
func (s *Server) parsePlace(r *httpserver.Request, topic subscription.Topic, text string) (place, error) {
	position, err := parseVersion(text)
	if err != nil {
		return s.parseCursor(topic, text)
	}
	if topic.Partitions() > 1 {
		return place{}, cursorProblem(fmt.Errorf("%w: only a topic with one partition has positions; pass the header Cursor of a read", subscription.ErrInvalidCursor))
	}
	if err := s.lineage().Check(s.historyOf(r), topic.ID(), 0, position); err != nil {
		return place{}, err
	}
	// In other topics, this node may only be behind the one that gave out the position.
	_, end, err := topic.Offsets(0)
	if err == nil && topic.IndexesTags() && position > int64(end) {
		err = fmt.Errorf("%w: position %d is beyond the topic's end at %d; pass the header Position of a read", subscription.ErrInvalidCursor, position, end)
	}
	return place{[]int64{position}, position}, cursorProblem(err)
}

// setPlace sets the headers that say where a page of a topic's events ends, and how to continue.
func (s *Server) setPlace(r *httpserver.Request, request *topicRead, topic subscription.Topic, page *subscription.Page) {
	cursor := page.Position
	if topic.Partitions() == 1 {
		position := int64(page.Offset(0))
		if request.backward {
			if position = request.seen; s.hasCursorForms() {
				cursor += seenSeparator + subscription.FormatCursor(topic.ID(), []int64{position})
			}
		}
		r.SetHeader(positionHeader, strconv.FormatInt(position, 10))
	}
	cursor = s.issue(cursor)
	r.SetHeader(cursorHeader, cursor)
	if page.More {
		request.query.Set("after", cursor)
		r.SetHeader("Link", "<"+r.PublicPath()+"?"+request.query.Encode()+`>; rel="next"`)
	}
}
