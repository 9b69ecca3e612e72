package kafka

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/access"
	"github.com/stela-db/stela/server/meta"
)

// Filling a closed topic and opening it complete its creation, so both need Create besides Write.
// Write alone would let any producer bypass the topic's limits and delete its records.

// maxAuditedCopies bounds the topics that a connection remembers. Beyond it, audit records repeat.
const maxAuditedCopies = 100_000

var errPlacementAccess = fmt.Errorf("placed batches need the permission Create: %w", errTopicAccess)

// authorizePlacement checks a placed batch, and audits a connection's first one for each topic.
func (p *produceDecoder) authorizePlacement(topic *meta.Topic) error {
	control := p.connection.server.config.Access
	if control == nil {
		return nil
	}
	r := request{header: header{key: keyProduce}, connection: p.connection}
	if !r.allowsCreate(topic.Name) {
		return errPlacementAccess
	}
	if control.Auditor == nil || !topic.Options.Closed || p.auditedCopies[topic.ID] {
		return nil
	}
	if p.auditedCopies == nil || len(p.auditedCopies) == maxAuditedCopies {
		p.auditedCopies = map[record.TopicID]bool{}
	}
	p.auditedCopies[topic.ID] = true
	control.Auditor.Changed(&p.connection.client, r.apiName(), access.Change{
		Operation: access.Write, Resource: access.Resource{Type: access.Topic, Name: topic.Name},
		Details: map[string]any{"copyOf": topic.Configs[meta.KeyCopySource]},
	})
	return nil
}

// isAllowedOpening reports whether a change only opens a topic that the client may fill, or repeats that.
func (r *request) isAllowedOpening(resource *kmsg.IncrementalAlterConfigsRequestResource) bool {
	topic := r.broker().View().TopicByName(resource.ResourceName)
	if resource.ResourceType != kmsg.ConfigResourceTypeTopic || topic == nil || len(resource.Configs) == 0 {
		return false
	}
	isOther := func(c kmsg.IncrementalAlterConfigsRequestResourceConfig) bool {
		if c.Op == kmsg.IncrementalAlterConfigOpDelete {
			return c.Name != meta.KeyCopySource
		}
		return c.Name != meta.KeyCopyOrigin || !topic.Options.Closed && stringOrEmpty(c.Value) != topic.Configs[c.Name]
	}
	return !slices.ContainsFunc(resource.Configs, isOther) && r.wouldAllow(access.Write, access.Topic, topic.Name) &&
		(r.wouldAllow(access.Create, access.Cluster, access.ClusterName) || r.wouldAllow(access.Create, access.Topic, topic.Name))
}
