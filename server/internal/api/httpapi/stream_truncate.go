package httpapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/events/erasure"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/security/access"
)

// streamStartHeader has the first version of a truncated stream.
const streamStartHeader = "Stream-Start"

// truncateStream hides the first events of a stream, and may start their erasure.
func (s *Server) truncateStream(r *httpserver.Request) error {
	request, err := parseTruncate(r)
	if err != nil {
		return badRequest("%v", err)
	}
	conditions, err := s.conditionsOf(r)
	if err != nil {
		return err
	}
	if before, err := parseVersion(string(r.HTTP.QueryArgs().Peek("before"))); err == nil {
		if err := s.checkVersion(r, s.historyOf(r), r.Variable("stream"), before-1); err != nil {
			return err
		}
	}
	var result eventstore.TruncateResult
	resume := quotaOf(r).pause()
	err = conditions.attempt(func(expected broker.Expected) (err error) {
		request.Expected = expected
		result, err = s.broker.truncate(r.Context, request)
		return err
	})
	resume()
	if err == nil && result.Version < 0 {
		return noStream(r)
	}
	if s.config.Access != nil {
		details := map[string]any{"stream": r.Variable("stream"), "before": string(r.HTTP.QueryArgs().Peek("before")), "erase": request.Erase}
		s.recordChange(r, access.Delete, topicOf(r), details, err)
	}
	if err != nil {
		return s.appendError(r, err, &conditions)
	}
	status := fasthttp.StatusOK
	if request.Erase {
		status = fasthttp.StatusAccepted
		r.HTTP.Response.Header.Set("Location", r.PublicPath()+"/erasure")
	}
	s.setVersion(&r.HTTP.Response, conditions.topic, result.Version)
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

// erasureStatus says whether the erased events of a stream have left all disks.
func (s *Server) erasureStatus(r *httpserver.Request) error {
	if _, err := parseQuery(r.HTTP.URI().QueryString()); err != nil {
		return badRequest("%v", err)
	}
	resume := quotaOf(r).pause()
	status, err := s.broker.erasure(r.Context, r.Variable("topic"), []byte(r.Variable("stream")))
	resume()
	if err != nil {
		return definite(err)
	}
	if status.Before == 0 {
		return newProblem(fasthttp.StatusNotFound, "no-erasure", "the stream has no erasure",
			"no event of stream %q was erased; start an erasure with DELETE and erase=true", truncate(r.Variable("stream")))
	}
	return s.respondErasure(r, fasthttp.StatusOK, &status)
}

// keptCopies names a queue whose dead letters keep their copies, unless the client may not describe it.
type keptCopies struct {
	Queue string `json:"queue,omitempty"`
	Topic string `json:"deadLetterTopic,omitempty"`
}

func (s *Server) respondErasure(r *httpserver.Request, code int, status *erasure.Status) error {
	response := struct {
		State        string       `json:"state"`
		Before       int64        `json:"before"`
		PendingNodes []int32      `json:"pendingNodes,omitempty"`
		Detail       string       `json:"detail,omitempty"`
		Copies       []keptCopies `json:"copies,omitempty"`
	}{"pending", status.Before, status.PendingNodes, status.Detail, nil}
	if status.Done {
		response.State = "done"
	}
	view := s.config.Broker.View()
	topic := view.TopicByName(r.Variable("topic"))
	for g := range view.Groups() {
		switch {
		case topic == nil || !g.KeepsCopiesOf(topic):
		case s.allows(r, access.Describe, access.Resource{Type: access.Group, Name: g.Name}):
			response.Copies = append(response.Copies, keptCopies{g.Name, g.Options.DeadLetterTopic})
		default:
			response.Copies = append(response.Copies, keptCopies{})
		}
	}
	body, err := json.Marshal(response)
	if err == nil {
		respondJSON(r, code, body)
	}
	return err
}

// truncatedProblem is the response to a read of a version below a stream's start.
func truncatedProblem(version, start int64) *problem {
	p := newProblem(fasthttp.StatusGone, "stream-truncated", "the stream is truncated",
		"version %d is gone; read from version %d, where the stream starts", version, start)
	p.Members = []httpserver.Member{{Name: "start", Value: strconv.AppendInt(nil, start, 10)}}
	return p
}
