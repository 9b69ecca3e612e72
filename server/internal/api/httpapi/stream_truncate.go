package httpapi

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/security/access"
)

// streamStartHeader has the first version of a truncated stream.
const streamStartHeader = "Stream-Start"

// truncate hides the first events of a stream, and may start their erasure.
func (h *streamHandler) truncate(r *httpserver.Request) error {
	request, err := parseTruncate(r)
	if err != nil {
		return badRequest("%v", err)
	}
	conditions, err := h.conditionsOf(r)
	if err != nil {
		return err
	}
	if before, err := parseVersion(string(r.HTTP.QueryArgs().Peek("before"))); err == nil {
		if err := h.history.checkVersion(r, h.history.of(r), r.Variable("stream"), before-1); err != nil {
			return err
		}
	}
	var result eventstore.TruncateResult
	resume := quotaOf(r).pause()
	err = conditions.attempt(func(expected broker.Expected) (err error) {
		request.Expected = expected
		result, err = h.store.truncate(r.Context, request)
		return err
	})
	resume()
	if err == nil && result.Version < 0 {
		return noStream(r)
	}
	if h.guard.isActive() {
		details := map[string]any{"stream": r.Variable("stream"), "before": string(r.HTTP.QueryArgs().Peek("before")), "erase": request.Erase}
		h.audit.recordChange(r, access.Delete, topicOf(r), details, err)
	}
	if err != nil {
		return h.appendError(r, err, &conditions)
	}
	status := fasthttp.StatusOK
	if request.Erase {
		status = fasthttp.StatusAccepted
		r.HTTP.Response.Header.Set("Location", r.PublicPath()+"/erasure")
	}
	h.setVersion(&r.HTTP.Response, conditions.topic, result.Version)
	respondJSON(r, status, fmt.Appendf(nil, `{"start":%d,"version":%d}`, result.Start, result.Version))
	return nil
}

func parseTruncate(r *httpserver.Request) (*eventstore.TruncateRequest, error) {
	query, err := parseQuery(r.HTTP.URI().QueryString(), "before", "erase")
	if err != nil {
		return nil, err
	}
	request := &eventstore.TruncateRequest{Topic: r.Variable("topic"), Key: []byte(r.Variable("stream")), Before: eventstore.BeforeEnd}
	if before := query["before"]; before != "end" {
		if request.Before, err = parseVersion(before); err != nil {
			return nil, fmt.Errorf("before %q: wanted the first version to keep, or end to keep none", truncate(before))
		}
	}
	if erase, given := query["erase"]; given {
		if request.Erase, err = strconv.ParseBool(erase); err != nil {
			return nil, fmt.Errorf("erase %q: wanted true or false", truncate(erase))
		}
	}
	if request.Erase && request.Before == 0 {
		return nil, errors.New("before=0 would erase nothing; name the first version to keep, or end to keep none")
	}
	return request, nil
}

// truncatedProblem is the response to a read of a version below a stream's start.
func truncatedProblem(version, start int64) *problem {
	p := newProblem(fasthttp.StatusGone, "stream-truncated", "the stream is truncated",
		"version %d is gone; read from version %d, where the stream starts", version, start)
	p.Members = []httpserver.Member{{Name: "start", Value: strconv.AppendInt(nil, start, 10)}}
	return p
}
