package httpapi

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/queue"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A messageHandler serves the messages that a queue has in one topic.
type messageHandler struct {
	broker  *broker.Broker
	queues  *queue.Service
	guard   *guard
	audit   *auditor
	history *histories
	memory  *responseMemory
	scans   *scans
}

func (h *messageHandler) addRoutes(routes *router) {
	const path = topicPattern + "/queues/{group}"
	routes.addThrottled("POST", path+"/receive", "queue_receive", queueWorker, access.ConsumerByteRate, h.receive)
	routes.addThrottled("POST", path+"/acknowledge", "queue_acknowledge", queueWorker, access.RequestPercentage, h.acknowledge)
	routes.addThrottled("GET", path+"/messages", "queue_messages", queueWorker, access.ConsumerByteRate, h.list)
	routes.addThrottled("DELETE", path+"/messages/{partition}/{offset}", "queue_cancel", queueWorker, access.RequestPercentage, h.cancel)
}

// maxMessages bounds the messages of a receive, and the receipts of an acknowledgement.
const maxMessages = 1000

// queueTopic returns the topic of a worker's request. The route's guard has checked the topic's permission.
func (h *messageHandler) queueTopic(r *httpserver.Request) (*meta.Topic, error) {
	if err := h.guard.checkClient(r, access.Read, groupOf(r)); err != nil {
		return nil, err
	}
	topic, err := findTopic(h.broker, r.Variable("topic"), true)
	if err != nil {
		return nil, err
	}
	return topic, h.broker.CheckQuorum()
}

// queuePlace returns the partition and the offset that a request names in a queue's topic.
func (h *messageHandler) queuePlace(r *httpserver.Request, values map[string]string) (*broker.Partition, record.Offset, error) {
	topic, err := h.queueTopic(r)
	if err != nil {
		return nil, 0, err
	}
	number, offset, err := parsePlace(values)
	if err != nil {
		return nil, 0, badRequest("%v", err)
	}
	if int(number) >= len(topic.Partitions) {
		return nil, 0, badRequest("topic %s has no partition %d; its last one is %d", topic.Name, number, len(topic.Partitions)-1)
	}
	p, err := h.broker.PartitionOf(topic, number)
	return p, offset, err
}

func (h *messageHandler) lockMillis(r *httpserver.Request) int64 {
	return h.broker.View().Group(r.Variable("group")).Options.LockDuration.Milliseconds()
}

// cancel needs what receiving and accepting the message would need.
func (h *messageHandler) cancel(r *httpserver.Request) error {
	p, offset, err := h.queuePlace(r, map[string]string{"partition": r.Variable("partition"), "offset": r.Variable("offset")})
	if err = cmp.Or(err, noQuery(r)); err != nil {
		return err
	}
	if err := h.history.checkPlace(r, p.Topic(), p.Number(), offset); err != nil {
		return err
	}
	err = h.queues.Cancel(r.Context, r.Variable("group"), p, offset)
	if err == nil || errors.Is(err, apierr.ErrTimedOut) {
		h.audit.recordChange(r, access.Read, groupOf(r), map[string]any{"topic": p.Topic().Name, "cancelled": fmt.Sprintf("%d/%d", p.Number(), offset)}, err)
	}
	if err != nil {
		return changeProblem(err)
	}
	r.HTTP.SetStatusCode(fasthttp.StatusNoContent)
	return nil
}
