package httpapi

import (
	"encoding/json"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/erasure"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/security/access"
)

// An erasureHandler erases single records, and reports on all erasures. The erasure of a stream is a truncation,
// which streamHandler starts.
type erasureHandler struct {
	broker  *broker.Broker
	guard   *guard
	audit   *auditor
	history *histories
}

func (h *erasureHandler) addRoutes(routes *router) {
	const path = topicPattern + "/records/{partition}/{offset}"
	routes.addThrottled("DELETE", path, "record_erase", onTopic(access.Delete), access.ProducerByteRate, h.eraseRecord)
	routes.addThrottled("GET", path+"/erasure", "record_erasure", onTopic(access.Describe), access.ConsumerByteRate, h.recordStatus)
	routes.addThrottled("GET", streamPattern+"/erasure", "stream_erasure", onTopic(access.Describe), access.ConsumerByteRate, h.streamStatus)
	routes.addThrottled("GET", topicPattern+"/erasures", "topic_erasures", onTopic(access.Describe), access.RequestPercentage, h.list) // and Describe on the cluster, for deleted ones
}

// streamStatus says whether the erased events of a stream have left all disks.
func (h *erasureHandler) streamStatus(r *httpserver.Request) error {
	if _, err := parseQuery(r.HTTP.URI().QueryString()); err != nil {
		return badRequest("%v", err)
	}
	resume := quotaOf(r).pause()
	status, err := h.broker.ErasureStatus(r.Context, r.Variable("topic"), []byte(r.Variable("stream")))
	resume()
	if err != nil {
		return definite(err)
	}
	if status.Before == 0 {
		return newProblem(fasthttp.StatusNotFound, "no-erasure", "the stream has no erasure",
			"no event of stream %q was erased; start an erasure with DELETE and erase=true", truncate(r.Variable("stream")))
	}
	return h.respondStatus(r, fasthttp.StatusOK, &status, func(topic *meta.Topic) ([]string, error) {
		return h.broker.StreamRemainsIn(r.Context, topic, []byte(r.Variable("stream")), status.Before)
	})
}

// keptCopies names a queue whose dead letters keep their copies, unless the client may not describe it.
type keptCopies struct {
	Queue string `json:"queue,omitempty"`
	Topic string `json:"deadLetterTopic,omitempty"`
}

// respondStatus calls remainsIn once the erasure is done, for the other topics that still have the data.
func (h *erasureHandler) respondStatus(r *httpserver.Request, code int, status *erasure.Status, remainsIn func(*meta.Topic) ([]string, error)) error {
	response := struct {
		State        string       `json:"state"`
		Before       int64        `json:"before"`
		PendingNodes []int32      `json:"pendingNodes,omitempty"`
		Detail       string       `json:"detail,omitempty"`
		Copies       []keptCopies `json:"copies,omitempty"`
		RemainsIn    []string     `json:"remainsIn,omitempty"`
	}{"pending", status.Before, status.PendingNodes, status.Detail, nil, nil}
	if status.Done {
		response.State = "done"
	}
	view := h.broker.View()
	topic := view.TopicByName(r.Variable("topic"))
	if status.Done && topic != nil {
		names, err := remainsIn(topic)
		if err != nil {
			return definite(err)
		}
		for _, name := range names {
			if !h.guard.allows(r, access.Describe, access.Resource{Type: access.Topic, Name: name}) {
				name = ""
			}
			response.RemainsIn = append(response.RemainsIn, name)
		}
	}
	deleted := view.DeletedStores()
	for g := range view.Groups() {
		switch {
		case topic == nil || !g.KeepsCopiesOf(topic) && !deleted.KeepsCopies(g):
		case h.guard.allows(r, access.Describe, access.Resource{Type: access.Group, Name: g.Name}):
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
