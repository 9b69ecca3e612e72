package httpapi

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/url"
	"strconv"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/budget"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

const (
	defaultLimit = 100
	// readPageSize is the maximum number of events to request from the broker at once.
	readPageSize = 256
	// maxSkippedEvents and maxSkippedBytes bound what a filtered read passes over before it responds
	// with a link, so that a rare type does not make a request time out.
	maxSkippedEvents = 10_000
	maxSkippedBytes  = 32 << 20
)

// read returns events of one stream.
func (h *streamHandler) read(r *httpserver.Request) error {
	if wantsEventStream(r) {
		return h.subscribe(r)
	}
	query, err := parseFilterQuery(r, "from", "direction", "limit", "until", "minVersion", "type")
	if err != nil {
		return badRequest("%v", err)
	}
	request, err := parseRead(r, query)
	if err != nil {
		return badRequest("%v", err)
	}
	known := request.From // the newest version that the reader claims to have seen
	if !request.Backward {
		known--
	}
	if err := h.history.checkVersion(r, h.history.of(r), r.Variable("stream"), max(known, request.MinVersion)); err != nil {
		return err
	}
	resume := quotaOf(r).pause()
	if err := h.awaitVersion(r, request); err != nil {
		return err
	}
	resume()
	err = h.coldReads.respond(r, func(ctx context.Context, room *budget.Reservation, patient bool) ([]byte, error) {
		return h.readPages(ctx, r, room, request, query["type"], patient)
	})
	if errors.Is(err, errNotModified) {
		r.HTTP.Response.SetStatusCode(fasthttp.StatusNotModified)
		return nil
	}
	return err
}

func parseRead(r *httpserver.Request, query url.Values) (*eventstore.ReadRequest, error) {
	var err error
	if n := len(r.Variable("stream")); n > broker.MaxKeyBytes {
		return nil, fmt.Errorf("the stream's name has %d bytes, limit %d", n, broker.MaxKeyBytes)
	}
	request := &eventstore.ReadRequest{Topic: r.Variable("topic"), Key: []byte(r.Variable("stream")), Limit: defaultLimit, MinVersion: -1}
	if request.Backward, err = isBackward(query.Get("direction")); err != nil {
		return nil, err
	}
	from, given := query.Get("from"), query.Has("from")
	switch {
	case from == "end" || !given && request.Backward:
		request.From = -1
	case given:
		if request.From, err = parseVersion(from); err != nil {
			return nil, fmt.Errorf("from %w, and not end", err)
		}
	}
	if query.Has("limit") {
		if request.Limit, err = parseLimit(query.Get("limit"), eventstore.MaxReadEvents); err != nil {
			return nil, err
		}
	}
	if until := query.Get("until"); query.Has("until") {
		if request.Until, err = parseTime(until); err != nil {
			return nil, fmt.Errorf("until: %w", err)
		}
	}
	if version := query.Get("minVersion"); query.Has("minVersion") {
		if request.MinVersion, err = parseVersion(version); err != nil {
			return nil, fmt.Errorf("minVersion %w", err)
		}
	}
	return request, nil
}

// awaitVersion waits until the stream has the requested minimum version. It requests no events and holds no
// memory, so that any number of waiting readers do not block other requests.
func (h *streamHandler) awaitVersion(r *httpserver.Request, request *eventstore.ReadRequest) error {
	if request.MinVersion < 0 {
		return nil
	}
	wait := *request
	wait.From, wait.Limit, wait.Backward = math.MaxInt64, 1, false
	if _, err := h.store.read(r.Context, &wait); err != nil {
		return h.readProblem(request, err)
	}
	request.MinVersion = -1
	return nil
}

// readPages reads pages of events until it has the requested number, the stream ends, or the response is
// full. With types, it returns only events of these types.
func (h *streamHandler) readPages(
	ctx context.Context, r *httpserver.Request, room *budget.Reservation, request *eventstore.ReadRequest,
	types []string, patient bool,
) ([]byte, error) {
	limit, body := request.Limit, []byte{'['}
	lastVersion, next, count := int64(-1), request.From, 0
	topic, most := h.store.topicID(request.Topic), h.coldReads.pageBytes(r)
	versionOnly := next < 0 && !request.Backward // forward from the end there are no events yet
	if versionOnly {
		limit, next = 0, math.MaxInt64
	}
	withRecords := prefersRecords(r)
	selected, skipped, skippedBytes := ofTypes(types), 0, 0
	for first := true; ; first = false {
		page := *request
		page.Reserve = room.Grow
		// One event beyond the limit shows whether any remain, which the version does not with until.
		// The more a filter has skipped, the larger the pages get.
		page.From, page.Limit = next, min(limit-count+1+skipped, readPageSize)
		got, err := h.store.read(ctx, &page)
		if !first && endsPage(err, count == limit, patient) {
			setNextLink(r, request, types, next, limit-count)
			break
		}
		if err != nil {
			return nil, h.readProblem(request, err)
		}
		if got.Start > 0 {
			r.HTTP.Response.Header.Set(streamStartHeader, strconv.FormatInt(got.Start, 10))
			// A later page counts too, since a concurrent truncation would leave a gap in the response.
			if wanted := !first || r.HTTP.QueryArgs().Has("from"); wanted && !versionOnly && next >= 0 && next < got.Start {
				h.setVersion(&r.HTTP.Response, topic, got.LastVersion)
				return nil, truncatedProblem(next, got.Start)
			}
		}
		if first {
			lastVersion = got.LastVersion
			if err := h.checkConditions(r, topic, lastVersion); err != nil {
				h.setVersion(&r.HTTP.Response, topic, lastVersion)
				return nil, err
			}
		}
		if versionOnly {
			break
		}
		for i := range got.Events {
			e := &got.Events[i]
			if count == limit || count > 0 && len(body) >= most || skipped == maxSkippedEvents || skippedBytes >= maxSkippedBytes {
				setNextLink(r, request, types, e.Version, limit-count)
				return h.finishRead(r, body, topic, lastVersion)
			}
			next = step(e.Version, request.Backward)
			if !selected.Matches(e.Headers, e.Value) {
				skipped, skippedBytes = skipped+1, skippedBytes+len(e.Value)
				continue
			}
			if count++; count > 1 {
				body = append(body, ',')
			}
			if body, err = appendStreamEvent(body, room, request, e, withRecords); err != nil {
				return nil, err
			}
		}
		if len(got.Events) == 0 || next < got.Start || next > lastVersion {
			break
		}
		if count > 0 && len(body) >= most { // The next event may be huge, so it is not read just to see that it exists.
			setNextLink(r, request, types, next, limit-count)
			break
		}
	}
	return h.finishRead(r, body, topic, lastVersion)
}

// appendStreamEvent appends an event, and perhaps its record, once it has the memory for them.
func appendStreamEvent(
	b []byte, room *budget.Reservation, request *eventstore.ReadRequest, e *broker.StreamEvent, withRecord bool,
) ([]byte, error) {
	if err := reserveJSON(room, len(b), nil, e.Value, e.Headers); err != nil {
		return nil, err
	}
	b = appendEvent(b, request.Topic, e)
	if !withRecord {
		return b, nil
	}
	if err := reserveJSON(room, len(b), request.Key, e.Value, e.Headers); err != nil {
		return nil, err
	}
	return addRecord(b, request.Key, e), nil
}

// endsPage reports whether a read that has advanced responds with a link instead of an error.
func endsPage(err error, full, patient bool) bool {
	return full && errors.Is(err, apierr.ErrStorage) || patient && errors.Is(err, apierr.ErrLoading)
}

func step(version int64, backward bool) int64 {
	if backward {
		return version - 1
	}
	return version + 1
}

func (h *streamHandler) finishRead(r *httpserver.Request, body []byte, topic record.TopicID, lastVersion int64) ([]byte, error) {
	h.setVersion(&r.HTTP.Response, topic, lastVersion)
	if lastVersion < 0 {
		return nil, noStream(r)
	}
	return append(body, ']', '\n'), nil
}

// setNextLink sets the link to the events from a version on. remaining is how many events the response
// lacks to reach its limit.
func setNextLink(r *httpserver.Request, request *eventstore.ReadRequest, types []string, version int64, remaining int) {
	relation := `"next"`
	if remaining == 0 {
		// Released Go clients follow every link with the exact text rel="next", and would exceed their
		// limit. They ignore the relation without quotes, which means the same (RFC 8288, 3).
		relation, remaining = "next", request.Limit
	}
	query := url.Values{"from": {strconv.FormatInt(version, 10)}, "limit": {strconv.Itoa(remaining)}, "type": types}
	if request.Backward {
		query.Set("direction", "backward")
	}
	if !request.Until.IsZero() {
		query.Set("until", request.Until.Format(time.RFC3339Nano))
	}
	r.HTTP.Response.Header.Set("Link", "<"+r.PublicPath()+"?"+query.Encode()+">; rel="+relation)
}

// readProblem returns the error of a read. A wait for a version that ended too early has an error of its own.
func (h *streamHandler) readProblem(request *eventstore.ReadRequest, err error) error {
	if endedEarly(err) && request.MinVersion >= 0 {
		p := newProblem(fasthttp.StatusServiceUnavailable, "version-not-reached", "the stream does not have this version yet",
			"version %d did not appear within %s", request.MinVersion, h.timeout)
		p.RetryAfter = 1
		return p
	}
	return definite(err)
}

// prefersRecords reports whether a read asks for the records of its events, and confirms that in the response.
// Unlike a parameter, a preference (RFC 7240) is ignored by the nodes of earlier releases.
func prefersRecords(r *httpserver.Request) bool {
	r.HTTP.Response.Header.Add("Vary", "Prefer")
	applied := prefers(r, "records")
	if applied {
		r.SetHeader("Preference-Applied", "records")
	}
	return applied
}
