package kafka

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/security/access"
)

// Filling a closed topic and opening it complete its creation, so both need Create besides Write.
// Write alone would let any producer bypass the topic's limits and delete its records. Every
// user of 'kafka-acls.sh --producer' has both, so those who did not create the topic also need Alter or
// Delete. That holds for all placed batches, because one that moves the end displaces the source's records.

// maxAuditedCopies bounds the topics that a connection remembers. Beyond it, audit records repeat.
const maxAuditedCopies = 100_000

var (
	errPlacementAccess = fmt.Errorf("placed batches need the permission Create: %w", errTopicAccess)
	errOtherCreator    = fmt.Errorf("another user has created the topic, so filling or opening it also needs the permission Alter or Delete: %w", errTopicAccess)
	errSchemaImport    = fmt.Errorf("filling the schema registry's topic imports ids, so it also needs the permission Alter on the cluster: %w", errTopicAccess)
)

// mayComplete reports whether a client with Write and Create may fill and open a topic.
func (r *request) mayComplete(topic *meta.Topic) bool {
	return topic.Creator == "" || topic.Creator == r.connection.client.Principal ||
		r.wouldAllow(access.Delete, access.Topic, topic.Name) || r.allows(access.Alter, access.Topic, topic.Name)
}

// authorizePlacement checks a placed batch, and audits a connection's first one for each topic.
func (p *produceDecoder) authorizePlacement(topic *meta.Topic) error {
	control := p.connection.server.config.Access
	if control == nil {
		return nil
	}
	r := request{key: keyProduce, connection: p.connection}
	if !r.allowsCreate(topic.Name) {
		return errPlacementAccess
	}
	if !r.mayComplete(topic) {
		return errOtherCreator
	}
	if r.broker().View().IsRegistryTopic(topic.Name) && !r.allows(access.Alter, access.Cluster, access.ClusterName) {
		return errSchemaImport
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

// authorizeChange returns nil if the client may change the configs of a resource, or if the change only
// opens a topic that the client may fill.
func (r *request) authorizeChange(resource *kmsg.IncrementalAlterConfigsRequestResource) error {
	topic := r.broker().View().TopicByName(resource.ResourceName)
	if r.isOpeningByProducer(resource, topic) && !r.wouldAllow(access.AlterConfigs, access.Topic, topic.Name) {
		if !r.mayComplete(topic) {
			return errOtherCreator
		}
		// The permission is for this topic. The controller may already have a later one with its name.
		resource.UnknownTags.Set(record.PlacementTag, topic.ID[:])
		return nil
	}
	if r.allowsConfigs(access.AlterConfigs, resource.ResourceType, resource.ResourceName) {
		return nil
	}
	_, err := configAccess(resource.ResourceType, resource.ResourceName)
	return err
}

// isOpeningByProducer reports whether the client has Write and Create, and its change only opens the
// topic or repeats that.
func (r *request) isOpeningByProducer(resource *kmsg.IncrementalAlterConfigsRequestResource, topic *meta.Topic) bool {
	if resource.ResourceType != kmsg.ConfigResourceTypeTopic || topic == nil || len(resource.Configs) == 0 {
		return false
	}
	if id, given := expectedTopicID(resource); given && id != topic.ID {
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
