package httpapi

import (
	"slices"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/parse"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/queue"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A queueHandler administers queues. Their workers use messageHandler.
type queueHandler struct {
	broker  *broker.Broker
	queues  *queue.Service
	guard   *guard
	audit   *auditor
	quotas  *throttler
	history *histories
	changes *metadataChanges
}

func (h *queueHandler) addRoutes(routes *router) {
	const path = "/v1/queues/{group}"
	routes.addThrottled("GET", "/v1/queues", "queues", anyUser, access.RequestPercentage, routes.onceCaughtUp(h.list))
	routes.addThrottled("GET", path, "queue_describe", onGroup(access.Describe), access.RequestPercentage, h.describe)
	routes.addThrottled("PUT", path, "queue_declare", onGroup(access.Read), access.RequestPercentage, h.declare) // and Read on the topics; AlterConfigs for configs
	routes.add("DELETE", path, "queue_delete", onGroup(access.Delete), h.delete)
	routes.add("POST", path+"/reset", "queue_reset", onGroup(access.Read), h.reset)                                          // and Read on the topic
	routes.addThrottled("POST", path+"/redrive", "queue_redrive", onGroup(access.Read), access.RequestPercentage, h.redrive) // and Read on the dead letters, Write on the topics
}

// readableTopics finds topics, each once, that the client must be allowed to read.
func (h *queueHandler) readableTopics(r *httpserver.Request, names ...string) (topics []*meta.Topic, err error) {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		if err := h.guard.checkClient(r, access.Read, topicNamed(name)); err != nil {
			return nil, err
		}
		topic, err := findTopic(h.broker, name, true)
		if err != nil {
			return nil, err
		}
		topics = append(topics, topic)
	}
	return topics, nil
}

// parseStart parses a value of share.auto.offset.reset, or a past time.
func (h *queueHandler) parseStart(text string) (meta.Reset, error) {
	if from, err := meta.ParseReset(text); err == nil {
		return from, nil
	}
	at, err := parse.PastTime(text, h.broker.Now().UTC())
	if err != nil {
		return meta.Reset{}, badRequest("start: %v, or use earliest, latest or by_duration:PT1H", err)
	}
	return meta.Reset{At: max(at.UnixMilli(), 1)}, nil
}
