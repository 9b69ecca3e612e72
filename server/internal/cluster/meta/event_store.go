package meta

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/stela-db/stela/log/record"
)

// A ConversionCheck is the result of checking the records of a topic that is to become an event
// store. The metadata knows no records, so the node that receives the request has the partitions'
// leaders check them and adds the result to the request.
type ConversionCheck struct {
	// Topic and Partitions say what was checked. The result is void for a topic that was created
	// again or has grown since.
	Topic      record.TopicID
	Partitions int
	// Obstacle is the reason why the records cannot form streams, or empty if they can.
	Obstacle string `json:",omitempty"`
}

// EnablesEventStore reports whether a setting asks for an event store.
func EnablesEventStore(name string, value *string) bool {
	if name != KeyEventStore || value == nil {
		return false
	}
	on, _ := parseBool(*value)
	return on
}

// IsConverted reports whether the topic became an event store after it was created. Its older
// records are part of streams only once their partition's leader has indexed them.
func (t *Topic) IsConverted() bool { return t.Marks&markConverted != 0 }

// EffectiveConfigs returns a new map with the configs that the topic sets or inherits, as they apply.
func (t *Topic) EffectiveConfigs() map[string]string { return effectiveConfigs(t.Configs) }

func effectiveConfigs(stored map[string]string) map[string]string {
	return withoutRetention(withInherited(stored))
}

func isEventStore(configs map[string]string) bool {
	on, _ := parseBool(configs[KeyEventStore])
	return on
}

func (m *StateMachine) isEventStoreName(name string) bool {
	return slices.ContainsFunc(parseList(m.view.BrokerValue(KeyEventStoreTopics)), func(pattern string) bool {
		matched, err := path.Match(pattern, name)
		return err == nil && matched && !strings.HasPrefix(name, "_")
	})
}

// withoutRetention returns the configs of an event store with unlimited retention, and those of
// any other topic unchanged. Events never expire, whatever the brokers' defaults say and whatever
// limits an earlier release stored.
func withoutRetention(configs map[string]string) map[string]string {
	if !isEventStore(configs) {
		return configs
	}
	configs = maps.Clone(configs)
	configs[KeyRetentionMs], configs[KeyRetentionBytes] = "-1", "-1"
	if _, set := configs[KeyCleanupPolicy]; !set {
		configs[KeyCleanupPolicy] = policyDelete
	}
	return configs
}

// checkNoRetention rejects a request that limits the retention of an event store. requested holds
// only the values that the request sets.
func checkNoRetention(topic string, requested map[string]string) error {
	for _, name := range []string{KeyRetentionMs, KeyRetentionBytes} {
		if value, set := requested[name]; set && parseLong(value, 0) >= 0 {
			return fmt.Errorf("%s=%s would have no effect, because topic %q is an event store and keeps all records; leave it out or use -1: %w",
				name, value, topic, ErrInvalidConfig)
		}
	}
	return nil
}

// keepEventStore puts what makes a topic an event store back into its new configs, if a request
// has removed it. Only a request that sets another value tries to undo the event store.
func (t *alterTarget) keepEventStore(asked, configs map[string]string) {
	for _, name := range []string{KeyEventStore, KeyEventTags} {
		on, _ := parseBool(t.configs[name])
		if _, named := asked[name]; on && !named {
			configs[name] = "true"
		}
	}
}

// alterEventStore applies the rules of event stores to the new configs of a topic, and returns the
// effective ones.
func (m *StateMachine) alterEventStore(t *alterTarget, configs map[string]string, check ConversionCheck) (map[string]string, error) {
	if hasTags(t.configs) != hasTags(configs) {
		return nil, fmt.Errorf("%s is fixed when a topic is created; copy the events of %q to a new topic: %w", KeyEventTags, t.topic.Name, ErrPolicyViolation)
	}
	switch was, is := isEventStore(t.configs), isEventStore(configs); {
	case !was && !is:
		return configs, nil
	case !is:
		return nil, fmt.Errorf("topic %q is an event store, which cannot be undone: %s stays true: %w", t.topic.Name, KeyEventStore, ErrPolicyViolation)
	case !was:
		if err := m.checkConversion(t.topic, configs, check); err != nil {
			return nil, fmt.Errorf("topic %q cannot become an event store: %w", t.topic.Name, err)
		}
		t.converts = true
	}
	return withoutRetention(configs), checkNoRetention(t.topic.Name, t.requested)
}

// checkConversion returns why a topic with these configs cannot become an event store.
func (m *StateMachine) checkConversion(topic *Topic, configs map[string]string, check ConversionCheck) error {
	policy, _ := m.view.topicValue(findKey(m.config.catalog.topic, KeyCleanupPolicy), configs)
	var cause string
	switch {
	case IsInternal(topic.Name):
		cause = "it is internal"
	case slices.Contains(parseList(policy), policyCompact):
		cause = "it is compacted, which drops events; set cleanup.policy=delete first"
	case check.Topic != topic.ID || check.Partitions != len(topic.Partitions):
		cause = "it changed while its records were checked; try again"
	case check.Obstacle != "":
		cause = check.Obstacle
	default:
		return nil
	}
	return fmt.Errorf("%s: %w", cause, ErrPolicyViolation)
}
