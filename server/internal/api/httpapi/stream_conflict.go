package httpapi

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/security/access"
)

// appendError returns the response to an append that failed. For a conflict, it has the current version and
// the events that the client has not seen, which saves the client a read. After If-Match or
// If-None-Match, the status is 412. Who may not read the topic does not get the events.
func (h *streamHandler) appendError(r *httpserver.Request, err error, conditions *appendConditions) error {
	var conflict *broker.ConflictError
	if !errors.As(err, &conflict) {
		if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
			return errors.Join(apierr.ErrTimedOut, err) // it may have been committed
		}
		return err
	}
	unseen := conflict.Unseen
	if !h.guard.allows(r, access.Read, topicOf(r)) {
		unseen = nil
	}
	p := toProblem(err)
	if conditions.hasTags() {
		p.Status = fasthttp.StatusPreconditionFailed
	}
	expected := conflict.Expected.String()
	if conditions.hasTags() && conflict.Expected == expectNever {
		expected = "another entity tag"
		p.Detail = fmt.Sprintf("the stream is at version %d, and its entity tag does not meet If-Match or If-None-Match", conflict.Actual)
	}
	stream := string(conflict.Key)
	if conflict.Key == nil {
		stream = r.Variable("stream")
		h.setVersion(&r.HTTP.Response, conditions.topic, conflict.Actual)
	}
	p.Members = []httpserver.Member{
		{Name: "stream", Value: httpserver.AppendString(nil, stream)},
		{Name: "expected", Value: httpserver.AppendString(nil, expected)},
		{Name: "actual", Value: strconv.AppendInt(nil, conflict.Actual, 10)},
		{Name: "events", Value: h.appendUnseenEvents(p, r.Variable("topic"), unseen)},
	}
	return p
}

// appendUnseenEvents returns the events that the client of a conflicting append has not seen, as a JSON
// array. Their memory is reserved until p is sent. If there is none, the array is empty: the client has the
// current version and can read the events itself.
func (h *streamHandler) appendUnseenEvents(p *problem, topic string, events []broker.StreamEvent) []byte {
	room, list := h.memory.NewReservation(freeResponseBytes), []byte{'['}
	defer room.Release()
	for i := range events {
		if i > 0 {
			list = append(list, ',')
		}
		if reserveJSON(room, len(list), nil, events[i].Value, events[i].Headers) != nil {
			return []byte("[]")
		}
		list = appendEvent(list, topic, &events[i])
	}
	needed := 2 * len(list) // the array, and the response into which it is copied
	if room.Grow(needed) != nil {
		return []byte("[]")
	}
	p.Release = room.Keep(needed)
	return append(list, ']')
}

// reusedIDProblem is the response to an event with the id of another one. It has no member "actual", by which Go
// clients recognize a version conflict.
func reusedIDProblem(stream, id string, version int64) *problem {
	p := newProblem(fasthttp.StatusConflict, "reused-id", "another event has this id",
		"version %d of stream %q has the id %q and the same source, but another type or data; give the new event its own id", version, truncate(stream), truncate(id))
	p.Members = []httpserver.Member{
		{Name: "stream", Value: httpserver.AppendString(nil, stream)},
		{Name: "id", Value: httpserver.AppendString(nil, id)},
		{Name: "version", Value: strconv.AppendInt(nil, version, 10)},
	}
	return p
}
