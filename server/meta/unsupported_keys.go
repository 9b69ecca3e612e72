package meta

import (
	"slices"
	"strings"
)

// Kafka has many configs for things that need none here. They are described all the same, with Kafka's types and defaults, and
// may be set as in Kafka, so that tools and scripts work. The broker configs are in unsupported_*_keys.go, the topic configs
// among the others.

// unsupportedKeys are broker configs that have no effect for the same reason.
type unsupportedKeys struct {
	reason string
	guards bool // see ConfigKey.Guards
	keys   []ConfigKey
}

// TopicKeys returns all configs of a topic, sorted by name.
func TopicKeys() []ConfigKey {
	keys := topicKeys()
	documentNoEffect(keys)
	return keys
}

// BrokerKeys returns all configs of a broker, sorted by name.
func BrokerKeys() []ConfigKey {
	keys := append(brokerKeys(), queueBrokerKeys()...)
	for _, group := range slices.Concat(clusterKeys(), groupKeys(), networkKeys()) {
		for _, key := range group.keys {
			key.NoEffect, key.Guards = group.reason, group.guards
			keys = append(keys, key)
		}
	}
	slices.SortStableFunc(keys, func(a, b ConfigKey) int { return strings.Compare(a.Name, b.Name) })
	keys = slices.CompactFunc(keys, func(a, b ConfigKey) bool { return a.Name == b.Name }) // the supported one is first
	describeTopicDefaults(keys)
	documentNoEffect(keys)
	return keys
}

// documentNoEffect adds to the documentation, which DescribeConfigs returns, that a config has no effect.
func documentNoEffect(keys []ConfigKey) {
	for i := range keys {
		if key := &keys[i]; key.NoEffect != "" {
			key.Documentation += " " + noEffectHere + key.NoEffect
		}
	}
}

// describeTopicDefaults fills in what broker configs have from the topic configs that take their default from them: the
// documentation, unless there is one, and the synonyms.
func describeTopicDefaults(brokers []ConfigKey) {
	for _, topic := range topicKeys() {
		for _, s := range topic.synonyms {
			key := findKey(brokers, s.name)
			if len(topic.synonyms) > 1 && s.name != keyFlushSchedulerInterval { // which is none in Kafka either
				key.synonyms = topic.synonyms
			}
			if key.Documentation != "" {
				continue
			}
			unit := map[int64]string{1: "", minute: ", in minutes", hour: ", in hours"}[s.unit]
			key.Documentation, key.NoEffect = "The default for the topic config "+topic.Name+unit+".", topic.NoEffect
		}
	}
}
