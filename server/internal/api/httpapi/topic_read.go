package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"net/url"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/events/tags"
)

const (
	// cursorHeader has the position after a page of a topic's events.
	cursorHeader = "Cursor"
	// positionHeader has the position of the newest event that a read has passed, if the topic has one partition.
	positionHeader = "Position"
)

// A topicRead is a request for the events of a topic.
type topicRead struct {
	query    url.Values
	after    string
	backward bool
	seen     int64 // where the first page of a backward read began
	limit    int
	selected tags.Query
}

// readTopic returns events of all streams of a topic, or subscribes to them.
func (s *Server) readTopic(r *httpserver.Request) error {
	live := wantsEventStream(r)
	if live {
		if err := checkSubscribable(r); err != nil {
			return err
		}
	}
	request, err := parseTopicRead(r, live)
	if err != nil {
		return badRequest("%v", err)
	}
	topic, err := s.broker.appliedTopic(r.Variable("topic"))
	if err != nil {
		return err
	}
	use := quotaOf(r)
	resume := use.pause()
	if err := s.awaitAcknowledged(r, topic); err != nil {
		return err
	}
	if request.after != "" && request.after != subscription.AtEnd {
		from, err := s.parsePlace(r, topic, request.after)
		if err != nil {
			return err
		}
		request.after, request.seen = subscription.FormatCursor(topic.ID(), from.offsets), from.seen
	}
	reader, err := subscription.NewTopicReader(topic, request.after, topicFilter(request.query.Get("prefix"), request.selected))
	if err != nil {
		return cursorProblem(err)
	}
	request.seen = max(request.seen, reader.Offset(0))
	reader.UseIndex(request.selected)
	reader.OnlyPrefix(request.query.Get("prefix"))
	if err := reader.AwaitCursor(r.Context); err != nil {
		return cursorProblem(err)
	}
	if resume(); live {
		return s.subscribe(r, reader)
	}
	read := reader.Read
	if request.backward {
		read = reader.ReadBackward
	}
	return s.respondWithEvents(r, func(ctx context.Context, patient bool) ([]byte, error) {
		page, err := read(ctx, subscription.Limits{Events: request.limit, Bytes: use.readable(s.config.MaxResponseBytes)})
		// A writer that asks for the newest match would take an empty page for none, and decide on that.
		if err != nil || page.Loading && (!patient || len(page.Events) == 0) {
			return nil, cmp.Or(err, apierr.ErrLoading)
		}
		s.setPlace(r, request, topic, &page)
		return encodeTopicEvents(r.Variable("topic"), page.Events), nil
	})
}

func encodeTopicEvents(topic string, events []subscription.Event) []byte {
	body := append(make([]byte, 0, subscription.Bytes(events)+len("[]\n")), '[')
	for i := range events {
		if i > 0 {
			body = append(body, ',')
		}
		body = appendTopicEvent(body, topic, &events[i])
	}
	return append(body, ']', '\n')
}

func parseTopicRead(r *httpserver.Request, live bool) (*topicRead, error) {
	query, err := parseFilterQuery(r, "type", "tag", "query", "prefix", "after", "direction", "limit")
	if err != nil {
		return nil, err
	}
	request := &topicRead{query: query, after: query.Get("after"), limit: defaultLimit}
	if request.selected, err = parseSelection(query); err != nil {
		return nil, err
	}
	if id := r.HTTP.Request.Header.Peek(lastEventID); live && len(id) > 0 {
		request.after = string(id)
	}
	if request.backward, err = isBackward(query.Get("direction")); err != nil {
		return nil, err
	}
	if request.backward && request.after == "" {
		request.after = subscription.AtEnd
	}
	if query.Has("limit") {
		if request.limit, err = parseLimit(query.Get("limit"), eventstore.MaxReadEvents); err != nil {
			return nil, err
		}
	}
	return request, nil
}

// awaitAcknowledged waits until this node has all acknowledged events of a topic that indexes tags.
// Writers decide by such reads, and a stale one would make them conflict with their own last append.
func (s *Server) awaitAcknowledged(r *httpserver.Request, topic subscription.Topic) error {
	if !topic.IndexesTags() {
		return nil
	}
	end, err := s.broker.end(r.Context, r.Variable("topic"))
	if err != nil {
		return definite(err)
	}
	return cursorProblem(subscription.AwaitOffset(r.Context, topic, 0, end))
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

// appendTopicEvent is appendEvent with the attributes that name the event's stream and partition.
// They replace attributes of the same names that the writer has set.
func appendTopicEvent(b []byte, topic string, e *subscription.Event) []byte {
	start := len(b)
	b = appendEvent(b, topic, &e.StoredEvent)
	// The first search is several times as fast as the second, because JSON is full of quotes.
	if bytes.Contains(b[start:], []byte(`partition`)) && bytes.Contains(b[start:], []byte(`"partition`)) {
		object := bytes.Clone(b[start:])
		b = append(b[:start], '{')
		for name, value := range objectMembers(object) {
			if !slices.Contains([]string{`"partition"`, `"partitionkey"`, `"partitionkeybase64"`}, string(name)) {
				b = append(append(append(append(b, name...), ':'), value...), ',')
			}
		}
	}
	b = appendMember(b[:len(b)-1], "partition", strconv.Itoa(int(e.Partition)))
	b = appendMember(b, "partitionkey", string(e.Key))
	if !utf8.Valid(e.Key) {
		b = appendMember(b, "partitionkeybase64", base64.StdEncoding.EncodeToString(e.Key))
	}
	return append(b, '}')
}
