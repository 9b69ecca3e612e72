package meta

import (
	"fmt"
	"hash/crc32"
	"regexp"
	"slices"
	"strconv"
)

// deadLetterDefaults replace the brokers' defaults in a topic that takes dead letters, however it was
// created. Letters wait for a person, so only a limit that is set on the topic itself removes them.
var deadLetterDefaults = map[string]string{
	KeyRetentionMs:    "-1",
	KeyRetentionBytes: "-1",
	KeyCleanupPolicy:  policyDelete,
	// A letter holds an uncompressed record of another topic, whose limit may be raised at any time.
	KeyMaxMessageBytes: strconv.Itoa(MaxMessageBytes),
}

func takesDeadLetters(configs map[string]string) bool {
	on, _ := parseBool(configs[KeyTakesDeadLetters])
	return on
}

// NewDeadLetterTopic returns the request that creates a dead-letter topic.
func NewDeadLetterTopic(name string) CreateTopic {
	return CreateTopic{Name: name, Partitions: -1, ReplicationFactor: -1, Configs: []Setting{{KeyTakesDeadLetters, new("true")}}}
}

var notInTopicNames = regexp.MustCompile(`[^a-zA-Z0-9._-]+`)

// DefaultDeadLetterTopic returns the name of a queue's own dead-letter topic. Queues may have names that
// topics may not, and then a checksum keeps similar ones apart.
func (v *View) DefaultDeadLetterTopic(queue string) string {
	prefix := v.BrokerValue(KeyDeadLetterPrefix)
	if prefix == "" { // A queue often has the name of its topic.
		prefix = "dlq."
	}
	name := prefix + queue
	if CheckTopicName(name) == nil && (v.TopicByName(name) != nil || v.collidingTopic(name) == "") {
		return name
	}
	return fmt.Sprintf("%.200s-%08x", notInTopicNames.ReplaceAllString(name, "-"), crc32.ChecksumIEEE([]byte(queue)))
}

// checkKeepsDeadLetters rejects configs with which a queue's dead-letter topic would drop or reject letters.
func (v *View) checkKeepsDeadLetters(t *Topic, configs map[string]string) error {
	policy, _ := v.topicValue(findKey(v.config.catalog.topic, KeyCleanupPolicy), configs)
	var cause string
	switch _, named := configs[KeyTakesDeadLetters]; {
	case t.Options.EventStore || t.Options.Compact:
		return nil
	case isEventStore(configs) || slices.Contains(parseList(policy), policyCompact):
		cause = "so it can be neither compacted nor an event store; give the queue another topic first"
	case t.Options.TakesDeadLetters && !named: // A request that replaces all configs easily leaves it out.
		cause = "which may expire without " + KeyTakesDeadLetters + "; keep that config, or set it to false"
	default:
		return nil
	}
	for g := range v.Groups() {
		if g.Options.DeadLetterTopic == t.Name {
			return fmt.Errorf("topic %q has a queue's dead letters, %s: %w", t.Name, cause, ErrPolicyViolation)
		}
	}
	return nil
}
