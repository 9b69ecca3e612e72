package httpapi

import (
	"fmt"

	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/queue"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A topicHandler lists, describes, creates, alters and deletes topics.
type topicHandler struct {
	broker  *broker.Broker
	queues  *queue.Service
	guard   *guard
	audit   *auditor
	changes *metadataChanges
}

func (h *topicHandler) addRoutes(routes *router) {
	routes.add("GET", "/v1/topics", "topics", anyUser, routes.onceCaughtUp(h.list))
	routes.add("POST", "/v1/topics", "topic_create", permission{also: mayCreateSomeTopic}, h.create) // The name is in the body.
	routes.addThrottled("GET", topicPattern, "topic_describe", onTopic(access.Describe), access.RequestPercentage, h.describe)
	routes.add("PATCH", topicPattern, "topic_alter", permission{also: mayAlterTopic}, h.alter) // What it needs depends on the body.
	routes.add("DELETE", topicPattern, "topic_delete", onTopic(access.Delete), h.delete)
	routes.addThrottled("GET", topicPattern+"/losses", "topic_losses", onTopic(access.AlterConfigs), access.RequestPercentage, h.previewLosses) // and Describe
}

// findTopic returns a topic, or the response to a request for one that is missing, or that is internal
// when the request would change it.
func findTopic(b *broker.Broker, name string, readOnly bool) (*meta.Topic, error) {
	if !readOnly && meta.IsInternal(name) {
		return nil, fmt.Errorf("topic %q is internal: %w", name, meta.ErrInvalidTopic)
	}
	topic := b.View().TopicByName(name)
	if topic == nil {
		return nil, fmt.Errorf("topic %q: %w", truncate(name), b.Metadata().NotFoundError(meta.ErrUnknownTopic))
	}
	return topic, nil
}
