package httpapi

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// append appends the events of the body to a stream, all or none.
func (h *streamHandler) append(r *httpserver.Request) error {
	if _, err := parseQuery(r.HTTP.URI().QueryString()); err != nil {
		return badRequest("%v", err)
	}
	if n := len(r.Variable("stream")); n > broker.MaxKeyBytes {
		return badRequest("the stream's name has %d bytes, limit %d", n, broker.MaxKeyBytes)
	}
	binary := isBinary(&r.HTTP.Request.Header)
	var single bool
	var err error
	if !binary {
		if single, err = isSingleEvent(&r.HTTP.Request.Header); err != nil {
			return err
		}
	}
	body, err := bodyOf(r)
	if err != nil {
		return err
	}
	use := quotaOf(r)
	use.add(len(body))
	var events []eventstore.Event
	if binary {
		events, err = parseBinary(&r.HTTP.Request.Header, body)
	} else {
		events, err = parseEvents(body, single)
	}
	if err != nil {
		return badRequest("%v", err)
	}
	// The topic's ID is looked up after the body has arrived, which may have taken long.
	conditions, err := h.conditionsOf(r)
	if err != nil {
		return err
	}
	if len(events) == 0 {
		return h.appendNothing(r, &conditions)
	}
	resume := use.pause()
	var result eventstore.AppendResult
	err = conditions.attempt(func(expected broker.Expected) (err error) {
		result, err = h.appendOrConvert(r, &eventstore.AppendRequest{
			Topic: r.Variable("topic"), Key: []byte(r.Variable("stream")), Expected: expected, Events: events,
			WholeStream: prefersWholeStream(r),
		})
		return err
	})
	resume()
	if reused, ok := errors.AsType[*streams.ReusedIDError](err); ok {
		return reusedIDProblem(r.Variable("stream"), events[reused.Event].ID, reused.Version)
	}
	if err != nil {
		return h.appendError(r, err, &conditions)
	}
	status := fasthttp.StatusCreated
	if result.Duplicate {
		status = fasthttp.StatusOK
	}
	h.setVersion(&r.HTTP.Response, conditions.topic, result.LastVersion)
	b := []byte(`{"firstVersion":`)
	b = strconv.AppendInt(b, result.FirstVersion, 10)
	b = append(b, `,"lastVersion":`...)
	b = strconv.AppendInt(b, result.LastVersion, 10)
	b = append(b, `,"partition":`...)
	b = strconv.AppendInt(b, int64(result.Partition), 10)
	b = append(b, `,"firstOffset":`...)
	b = strconv.AppendInt(b, int64(result.FirstOffset), 10)
	respondJSON(r, status, append(b, '}'))
	return nil
}

// prefersWholeStream reports whether an append asks for a search of its ids among all events of their streams.
func prefersWholeStream(r *httpserver.Request) bool { return prefers(r, "whole-stream") }

// isSingleEvent reports whether the media type is that of a single event, not of a batch. The media type is
// required as a protection against cross-site requests: without a preflight request, a browser sends other
// types, or none, to any origin, but not these.
func isSingleEvent(header *fasthttp.RequestHeader) (single bool, err error) {
	media, _, _ := strings.Cut(string(header.ContentType()), ";")
	media = strings.ToLower(strings.TrimSpace(media))
	switch media {
	case contentBatch, contentJSON:
		return false, nil
	case contentEvent:
		return true, nil
	}
	return false, newProblem(fasthttp.StatusUnsupportedMediaType, "unsupported-media-type", "unsupported media type",
		"content-type %q: wanted %s, or the attributes of one event as headers ce-id, ce-type and so on", truncate(media), contentBatch)
}

// appendNothing responds to an empty batch, which CloudEvents allows. It stores nothing and converts
// no topic, but checks the condition like any other append.
func (h *streamHandler) appendNothing(r *httpserver.Request, conditions *appendConditions) error {
	resume := quotaOf(r).pause()
	got, err := h.store.read(r.Context, &eventstore.ReadRequest{
		Topic: r.Variable("topic"), Key: []byte(r.Variable("stream")), From: math.MaxInt64, Limit: 1, MinVersion: -1,
	})
	resume()
	if err != nil {
		return err
	}
	version := got.LastVersion
	if !conditions.allow(version) {
		return h.appendError(r, &broker.ConflictError{Expected: conditions.first(), Actual: version}, conditions)
	}
	h.setVersion(&r.HTTP.Response, conditions.topic, version)
	respondJSON(r, fasthttp.StatusOK, fmt.Appendf(nil, `{"firstVersion":%d,"lastVersion":%d,"partition":-1,"firstOffset":-1}`, version+1, version))
	return nil
}
