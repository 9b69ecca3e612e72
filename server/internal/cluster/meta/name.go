package meta

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/stela-db/stela/server/internal/security/access"
)

// MaxTopicName is the maximum length of a topic's name in bytes.
const MaxTopicName = 249

// reservedPrefix is the prefix of the names under which single streams can be read like topics.
const reservedPrefix = "__stream."

// OffsetsTopic is the topic in which Kafka stores committed offsets.
const OffsetsTopic = "__consumer_offsets"

// IsInternal reports whether this is the name of an internal topic. To clients all of them always exist: the first request for one
// creates it. Clients can read them, but not write, create or delete them. Kafka's two are always empty, since this server stores
// offsets and transactions elsewhere.
func IsInternal(name string) bool {
	return name == OffsetsTopic || name == "__transaction_state" || name == access.AuditTopic
}

const (
	// auditPartitions: the second has the refusals, so that no flood of them pushes out what administrators did.
	auditPartitions      = 2
	auditRetentionMs     = 90 * 24 * hour
	auditRetentionBytes  = 256 << 20 // of each partition
	auditMaxMessageBytes = 1 << 20
)

// NewInternalTopic returns the request that creates an internal topic.
func NewInternalTopic(name string) CreateTopic {
	topic := CreateTopic{Name: name, Partitions: 1, ReplicationFactor: -1}
	set := func(key, value string) { topic.Configs = append(topic.Configs, Setting{Name: key, Value: &value}) }
	if name != access.AuditTopic {
		set(KeyCleanupPolicy, policyCompact)
		return topic
	}
	topic.Partitions = auditPartitions
	set(KeyCleanupPolicy, policyDelete)
	set(KeyRetentionMs, strconv.FormatInt(auditRetentionMs, 10))
	set(KeyRetentionBytes, strconv.Itoa(auditRetentionBytes))
	set(KeyMaxMessageBytes, strconv.Itoa(auditMaxMessageBytes))
	return topic
}

// CheckTopicName returns an error that wraps ErrInvalidTopic if the name is not allowed for a topic.
func CheckTopicName(name string) error {
	switch {
	case name == "":
		return fmt.Errorf("topic name is empty: %w", ErrInvalidTopic)
	case name == "." || name == "..":
		return fmt.Errorf("topic name cannot be %q: %w", name, ErrInvalidTopic)
	case len(name) > MaxTopicName:
		return fmt.Errorf("topic name has %d bytes, at most %d are allowed: %w", len(name), MaxTopicName, ErrInvalidTopic)
	case strings.HasPrefix(name, reservedPrefix):
		return fmt.Errorf("topic name %q begins with %q, which is reserved for streams: %w", name, reservedPrefix, ErrInvalidTopic)
	}
	for i := range len(name) {
		c := name[i]
		if (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '.' && c != '_' && c != '-' {
			return fmt.Errorf("topic name %q has characters other than letters and digits of ASCII, '.', '_' and '-': %w", name, ErrInvalidTopic)
		}
	}
	return nil
}
