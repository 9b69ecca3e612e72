package httpapi

import (
	"fmt"
	"maps"
	"slices"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/security/access"
)

// metadataChanges creates topics and alters configs for a client, within its permissions and its quota.
type metadataChanges struct {
	broker *broker.Broker
	guard  *guard
	audit  *auditor
	quotas *throttler
}

// addTopic creates a topic with the permissions and the quota of the request's client.
func (m *metadataChanges) addTopic(r *httpserver.Request, wanted meta.CreateTopic) error {
	if !m.guard.allows(r, access.Create, access.TheCluster) {
		if err := m.guard.checkClient(r, access.Create, topicNamed(wanted.Name)); err != nil {
			return err
		}
	}
	if meta.IsInternal(wanted.Name) {
		return fmt.Errorf("topic %q is internal and always there: %w", wanted.Name, meta.ErrTopicExists)
	}
	if err := m.admit(r, max(1, int(wanted.Partitions))); err != nil {
		return err
	}
	request := &meta.CreateTopics{Topics: []meta.CreateTopic{wanted}}
	if m.guard.isActive() {
		request.Creator = clientOf(r).Principal
	}
	result, err := m.broker.Metadata().CreateTopics(r.Context, request)
	if err == nil {
		err = result.Topics[0].Err
	}
	configs := map[string]*string{}
	for _, c := range wanted.Configs {
		configs[c.Name] = c.Value
	}
	m.audit.recordChange(r, access.Create, topicNamed(wanted.Name), map[string]any{"partitions": wanted.Partitions, "configs": m.auditedConfigs(meta.ResourceTopic, configs)}, err)
	return err
}

func (m *metadataChanges) alterConfigs(r *httpserver.Request, kind meta.ResourceType, of access.Resource, configs map[string]*string, sponsor *meta.Sponsorship, validateOnly bool) error {
	wanted := meta.ChangeConfigs{Resource: meta.Resource{Type: kind, Name: of.Name}}
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		change := meta.ConfigChange{Name: name, Value: configs[name]}
		if change.Value == nil {
			change.Operation = meta.ConfigDelete
		}
		wanted.Changes = append(wanted.Changes, change)
	}
	request := &meta.IncrementalAlterConfigs{Resources: []meta.ChangeConfigs{wanted}, ValidateOnly: validateOnly, Sponsors: map[string]*meta.Sponsorship{of.Name: sponsor}}
	result, err := m.broker.Metadata().IncrementalAlterConfigs(r.Context, request)
	if err == nil {
		err = result.Resources[0].Err
	}
	if !validateOnly && (err != nil || !result.Resources[0].Unchanged) {
		m.audit.recordChange(r, access.AlterConfigs, of, map[string]any{"configs": m.auditedConfigs(kind, configs)}, err)
	}
	return err
}

// configValues returns the configs of a body, with nil for those that it removes.
func configValues(configs map[string]jsonText) map[string]*string {
	values := map[string]*string{}
	for name, value := range configs {
		values[name] = value.pointer()
	}
	return values
}

// auditedConfigs returns the configs of a change, without values that may be secret.
func (m *metadataChanges) auditedConfigs(kind meta.ResourceType, changes map[string]*string) map[string]any {
	configs := map[string]any{}
	for name, value := range changes {
		switch {
		case value == nil:
			configs[truncate(name)] = nil
		case m.broker.View().IsPublicConfig(kind, name):
			configs[truncate(name)] = truncate(*value)
		default:
			configs[truncate(name)] = "(hidden)"
		}
	}
	return configs
}

// ignoredConfigs returns why configs have no effect, by their names, if the client may see them.
func (m *metadataChanges) ignoredConfigs(r *httpserver.Request, kind meta.ResourceType, of access.Resource) map[string]string {
	if !m.guard.allows(r, access.DescribeConfigs, of) {
		return nil
	}
	return m.broker.View().ConfigsWithoutEffect(meta.Resource{Type: kind, Name: of.Name})
}

// admit rejects a change of so many partitions at once if it could not be carried out now.
func (m *metadataChanges) admit(r *httpserver.Request, partitions int) error {
	if err := m.broker.CheckQuorum(); err != nil {
		return err
	}
	return m.quotas.countMutations(r, partitions)
}
