package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"strconv"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/budget"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/events/tags"
)

// An eventHandler reads the events of all streams of a topic.
type eventHandler struct {
	store         *streamStore
	history       *histories
	coldReads     *coldReads
	subscriptions *subscriptions
}

func (h *eventHandler) addRoutes(routes *router) {
	routes.addSubscribable(topicPattern+"/events", "topic_read", h.read)
}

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

// read returns events of all streams of a topic, or subscribes to them.
func (h *eventHandler) read(r *httpserver.Request) error {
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
	topic, err := h.store.appliedTopic(r.Variable("topic"))
	if err != nil {
		return err
	}
	resume := quotaOf(r).pause()
	if err := h.awaitAcknowledged(r, topic); err != nil {
		return err
	}
	if request.after != "" && request.after != subscription.AtEnd {
		from, err := h.parsePlace(r, topic, request.after)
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
		return h.subscriptions.start(r, reader)
	}
	read := reader.Read
	if request.backward {
		read = reader.ReadBackward
	}
	return h.coldReads.respond(r, func(ctx context.Context, room *budget.Reservation, patient bool) ([]byte, error) {
		page, err := read(ctx, subscription.Limits{Events: request.limit, Bytes: h.coldReads.pageBytes(r), Reserve: room.Grow})
		// A writer that asks for the newest match would take an empty page for none, and decide on that.
		if err != nil || page.Loading && (!patient || len(page.Events) == 0) {
			return nil, cmp.Or(err, apierr.ErrLoading)
		}
		h.setPlace(r, request, topic, &page)
		return encodeTopicEvents(room, r.Variable("topic"), page.Events)
	})
}

func encodeTopicEvents(room *budget.Reservation, topic string, events []subscription.Event) ([]byte, error) {
	body := append(newBody(events), '[')
	for i := range events {
		if i > 0 {
			body = append(body, ',')
		}
		e := &events[i]
		if err := reserveJSON(room, len(body), e.Key, e.Value, e.Headers); err != nil {
			return nil, err
		}
		body = appendTopicEvent(body, topic, e)
	}
	return append(body, ']', '\n'), nil
}

// newBody returns a buffer for the JSON of events. A huge event gets its room only when its encoding is known.
func newBody(events []subscription.Event) []byte {
	const most = 4 << 20
	return make([]byte, 0, min(subscription.Bytes(events)+len("[]\n"), most))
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
func (h *eventHandler) awaitAcknowledged(r *httpserver.Request, topic subscription.Topic) error {
	if !topic.IndexesTags() {
		return nil
	}
	end, err := h.store.end(r.Context, r.Variable("topic"))
	if err != nil {
		return definite(err)
	}
	return cursorProblem(subscription.AwaitOffset(r.Context, topic, 0, end))
}

// parsePlace parses a cursor or a position. Call awaitAcknowledged first.
func (h *eventHandler) parsePlace(r *httpserver.Request, topic subscription.Topic, text string) (place, error) {
	position, err := parseVersion(text)
	if err != nil {
		return h.history.parseCursor(topic, text)
	}
	if topic.Partitions() > 1 {
		return place{}, cursorProblem(fmt.Errorf("%w: only a topic with one partition has positions; pass the header Cursor of a read", subscription.ErrInvalidCursor))
	}
	if err := h.history.lineage().Check(h.history.of(r), topic.ID(), 0, position); err != nil {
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
func (h *eventHandler) setPlace(r *httpserver.Request, request *topicRead, topic subscription.Topic, page *subscription.Page) {
	cursor := page.Position
	if topic.Partitions() == 1 {
		position := int64(page.Offset(0))
		if request.backward {
			position = request.seen
			cursor += seenSeparator + subscription.FormatCursor(topic.ID(), []int64{position})
		}
		r.SetHeader(positionHeader, strconv.FormatInt(position, 10))
	}
	cursor = h.history.issue(cursor)
	r.SetHeader(cursorHeader, cursor)
	if page.More {
		request.query.Set("after", cursor)
		r.SetHeader("Link", "<"+r.PublicPath()+"?"+request.query.Encode()+`>; rel="next"`)
	}
}
