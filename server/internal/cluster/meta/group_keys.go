package meta

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// The configs of groups. Those that Kafka has keep its names and defaults.
const (
	KeyDeadLetterTopic = "errors.deadletterqueue.topic.name"
	KeyDeadLetterCopy  = "errors.deadletterqueue.copy.record.enable"
	KeyCopyErasable    = "errors.deadletterqueue.copy.erasable.enable"
	KeyOffsetReset     = "share.auto.offset.reset"
	KeyHoldRetention   = "share.retention.hold.enable"
	KeyDelays          = "share.delays.enable"
	KeyIsolation       = "share.isolation.level"
	KeyKeyOrder        = "share.key.order.enable"
	KeyMaxBackoff      = "share.retry.backoff.max.ms"
	KeyBackoff         = "share.retry.backoff.ms"

	keyConsumerHeartbeat = "consumer.heartbeat.interval.ms"
	keyConsumerSession   = "consumer.session.timeout.ms"
	keyDeliveryLimit     = "share.delivery.count.limit"
	keyEventTypes        = "share.event.types"
	keyShareHeartbeat    = "share.heartbeat.interval.ms"
	keyMaxLocks          = "share.partition.max.record.locks"
	keyLockDuration      = "share.record.lock.duration.ms"
	keyRenew             = "share.renew.acknowledge.enable"
	keyShareSession      = "share.session.timeout.ms"
)

// The configs of topics and brokers that concern queues.
const (
	KeyTakesDeadLetters     = "errors.deadletterqueue.group.enable"
	KeyCreateDeadLetters    = "errors.deadletterqueue.auto.create.topics.enable"
	KeyDeadLetterPrefix     = "errors.deadletterqueue.topic.name.prefix"
	KeyMaxShareSessions     = "group.share.max.share.sessions"
	KeyMaxShareGroupMembers = "group.share.max.size"
)

// GroupKeys returns all configs of a group, sorted by name.
func GroupKeys() []ConfigKey {
	const (
		day   = 24 * hour
		fixed = "The group coordinator has fixed values for this."
	)
	keys := []ConfigKey{
		{Name: "consumer.assignment.interval.ms", Type: TypeInt, Default: "1000", check: atLeast(0), NoEffect: fixed, Documentation: "The least time between two assignments."},
		{Name: "consumer.assignor.offload.enable", Type: TypeBoolean, Default: "true", NoEffect: fixed, Documentation: "Whether assignments are computed in the background."},
		{
			Name: keyConsumerHeartbeat, Type: TypeInt, Default: "5000", check: validateRange(100, hour), synonyms: groupDefault("group.consumer.heartbeat.interval.ms"),
			Documentation: "How often the members of a consumer group send heartbeats. Members that use the classic protocol choose that themselves.",
		},
		{
			Name: keyConsumerSession, Type: TypeInt, Default: "45000", check: validateRange(1000, hour), synonyms: groupDefault("group.consumer.session.timeout.ms"),
			Documentation: "How long the coordinator waits for a heartbeat before removing a member of a consumer group. Members that use the classic protocol choose that themselves.",
		},
		{
			Name: KeyCopyErasable, Type: TypeBoolean,
			Documentation: "Whether the letters of event stores and compacted topics have copies too, which outlive an erasure or a tombstone. Without a value, only those of compacted topics do.",
		},
		{
			Name: KeyDeadLetterCopy, Type: TypeBoolean, Default: "false",
			Documentation: "Whether a dead letter has the key, value and headers of the record, or only headers that say where the record is.",
		},
		{
			Name: KeyDeadLetterTopic, Type: TypeString,
			Documentation: "The topic for records that are rejected or reach the delivery limit. Without one, the queue drops and counts them.",
		},
		{Name: "share.assignment.interval.ms", Type: TypeInt, Default: "1000", check: atLeast(0), NoEffect: allPartitions, Documentation: "The least time between two assignments."},
		{Name: "share.assignor.offload.enable", Type: TypeBoolean, Default: "true", NoEffect: allPartitions, Documentation: "Whether assignments are computed in the background."},
		{
			Name: KeyOffsetReset, Type: TypeString, Default: "latest", check: func(value string) error { _, err := ParseReset(value); return err },
			Documentation: "Where the queue starts in a topic that is new to it: earliest, latest, or by_duration: with an ISO 8601 duration such as PT1H.",
		},
		{Name: KeyDelays, Type: TypeBoolean, Default: "false", Documentation: "Whether a record with the header deliver-at waits until that time."},
		{
			Name: keyDeliveryLimit, Type: TypeInt, Default: "5", check: validateRange(1, 10_000), synonyms: groupDefault("group.share.delivery.count.limit"),
			Documentation: "How often a record is delivered before the queue gives it up.",
		},
		{
			Name: keyEventTypes, Type: TypeList, Default: "", check: checkEventTypes,
			Documentation: "The event types to deliver, or empty for all but the internal records of services. The queue passes over records whose header ce_type names another.",
		},
		{
			Name: keyShareHeartbeat, Type: TypeInt, Default: "5000", check: validateRange(100, hour), synonyms: groupDefault("group.share.heartbeat.interval.ms"),
			Documentation: "How often the members of a share group send heartbeats.",
		},
		{
			Name: KeyIsolation, Type: TypeString, Default: "read_uncommitted", check: oneOf("read_committed", "read_uncommitted"),
			Documentation: "With read_committed, the queue waits for transactions to end and skips the aborted ones.",
		},
		{Name: KeyKeyOrder, Type: TypeBoolean, Default: "false", Documentation: "Whether a record waits until the previous one of its key is settled."},
		{
			Name: keyMaxLocks, Type: TypeInt, Default: "2000", check: validateRange(1, 50_000), synonyms: groupDefault("group.share.partition.max.record.locks"),
			Documentation: "How many records of a partition may be in flight.",
		},
		{
			Name: keyLockDuration, Type: TypeInt, Default: "30000", check: validateRange(1000, 12*hour), synonyms: groupDefault("group.share.record.lock.duration.ms"),
			Documentation: "How long a worker may keep a record without acknowledging it or renewing its lock.",
		},
		{Name: keyRenew, Type: TypeBoolean, Default: "true", Documentation: "Whether workers may renew their locks."},
		{
			Name: KeyHoldRetention, Type: TypeBoolean, Default: "false",
			Documentation: "Whether retention and compaction stop at the first record that the queue has not settled. Without workers, its topics then grow until the disks are full.",
		},
		{Name: KeyMaxBackoff, Type: TypeInt, Default: "300000", check: validateRange(1, day), Documentation: "The longest wait before a record is delivered again."},
		{
			Name: KeyBackoff, Type: TypeInt, Default: "0", check: validateRange(0, day),
			Documentation: "How long a record waits after its first failed delivery. The wait doubles with each further one. With 0 it is delivered again at once.",
		},
		{
			Name: keyShareSession, Type: TypeInt, Default: "45000", check: validateRange(1000, hour), synonyms: groupDefault("group.share.session.timeout.ms"),
			Documentation: "How long the coordinator waits for a heartbeat before removing a member of a share group.",
		},
	}
	documentNoEffect(keys)
	return keys
}

const allPartitions = "Every member of a share group gets all partitions of its topics."

// groupDefault names the broker config from which a group's config takes its default.
func groupDefault(name string) []synonym { return []synonym{{name: name, unit: 1}} }

// queueBrokerKeys returns the broker configs that concern queues.
func queueBrokerKeys() []ConfigKey {
	keys := []ConfigKey{
		{Name: KeyCreateDeadLetters, Type: TypeBoolean, Default: "false", Dynamic: true, Documentation: "Whether a missing dead-letter topic is created for the first dead letter."},
		{Name: KeyDeadLetterPrefix, Type: TypeString, Default: "dlq.", Dynamic: true, Documentation: "How the names of dead-letter topics must begin."},
		{Name: KeyMaxShareSessions, Type: TypeInt, Default: "2000", check: atLeast(1), Documentation: "How many share consumers may fetch from one node."},
		{Name: KeyMaxShareGroupMembers, Type: TypeInt, Default: "200", check: validateRange(1, 10_000), Documentation: "How many members a share group may have. HTTP workers are not members."},
	}
	for _, key := range GroupKeys() {
		if len(key.synonyms) > 0 && strings.HasPrefix(key.Name, "share.") {
			keys = append(keys, ConfigKey{
				Name: key.synonyms[0].name, Type: key.Type, Default: key.Default, check: key.check,
				Documentation: "The default for the group config " + key.Name + ".",
			})
		}
	}
	return keys
}

// A Reset says where a queue starts in a topic: at its first record, at those younger than Age, or at
// a time. The zero value is the topic's end.
type Reset struct {
	Earliest bool
	Age      time.Duration
	At       int64 // ms since 1970
}

var byDuration = regexp.MustCompile(`(?i)^by_duration:P(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+(?:\.\d+)?)S)?)?$`)

// ParseReset parses a value of share.auto.offset.reset.
func ParseReset(value string) (Reset, error) {
	value = strings.TrimSpace(value)
	if value == "earliest" || value == "latest" {
		return Reset{Earliest: value == "earliest"}, nil
	}
	parts := byDuration.FindStringSubmatch(value)
	if parts == nil || strings.Join(parts[1:], "") == "" {
		return Reset{}, errors.New("must be earliest, latest or a duration such as by_duration:PT1H")
	}
	var age float64
	for i, unit := range []time.Duration{24 * time.Hour, time.Hour, time.Minute, time.Second} {
		count, _ := strconv.ParseFloat(parts[i+1], 64) // A part that is left out counts as 0.
		age += count * float64(unit)
	}
	return Reset{Age: time.Duration(min(age, 1<<62))}, nil
}
