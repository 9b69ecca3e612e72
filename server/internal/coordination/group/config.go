package group

import (
	"time"

	"github.com/google/uuid"
)

// Config holds the limits and times of a StateMachine. Fields that are zero get their default.
type Config struct {
	MinSessionTimeout      time.Duration // group.min.session.timeout.ms, default 6 s
	MaxSessionTimeout      time.Duration // group.max.session.timeout.ms, default 30 min
	InitialRebalanceDelay  time.Duration // group.initial.rebalance.delay.ms; with 0 the first member starts at once
	NewMemberJoinTimeout   time.Duration // how long a new member may wait for its first generation, default 5 min
	OffsetsRetention       time.Duration // offsets.retention.minutes, default 7 days
	RetentionCheckInterval time.Duration // offsets.retention.check.interval.ms, default 10 min
	MaxOffsetMetadataBytes int           // offset.metadata.max.bytes, default 4096
	MaxMembers             int           // group.max.size, default 10,000
	MaxGroups              int           // of one shard, default 100,000
	MaxMemberBytes         int           // protocols and their metadata of one member, default 1 MiB
	MaxGroupBytes          int           // the members of one group, and the offsets of one commit; default 8 MiB
	MaxBytes               int           // all active groups of one shard; default 64 MiB
	// Of groups of the newer protocol:
	ConsumerSessionTimeout    time.Duration // group.consumer.session.timeout.ms, default 45 s
	ConsumerHeartbeatInterval time.Duration // group.consumer.heartbeat.interval.ms, default 5 s
	ConsumerMaxMembers        int           // group.consumer.max.size, default 10,000
	ConsumerAssignmentPause   time.Duration // for each member and partition of a group before the next assignment, default 20 µs
	Topics                    func() Topics // the topics as they are now; default: none
	// Timeouts returns the session timeout and heartbeat interval that a group sets for itself, or 0 for those above.
	Timeouts func(group string) (session, heartbeat time.Duration)
	// IsQueue reports whether a share group has the name. Default: false.
	IsQueue func(group string) bool
	// OffsetsInLogOrder reports whether the record that is being replayed belongs to a feature level
	// at which the log's order, not a timestamp, decides between two commits. Default: true.
	OffsetsInLogOrder func() bool
	// DeletesPending reports whether the record that is being replayed belongs to a feature level at
	// which deleting an offset also removes it from the open transactions. Default: true.
	DeletesPending func() bool
	// Date returns the timestamp, in milliseconds since 1970, that offsets get at a time. Timeouts use only the time itself, whose clock
	// is monotonic. Default: time.Time.UnixMilli.
	Date func(now time.Time) int64
	// ExpiryDate returns the timestamp with which the retention of offsets is compared; false if it is unknown, and then no offset
	// expires. Default: Date.
	ExpiryDate func(now time.Time) (int64, bool)
	// NewMemberID returns the random part of a member's id. Default: 128 random bits as a UUID.
	NewMemberID func() string
}

func (c Config) withDefaults() Config {
	setDuration := func(field *time.Duration, value time.Duration) {
		if *field <= 0 {
			*field = value
		}
	}
	setCount := func(field *int, value int) {
		if *field <= 0 {
			*field = value
		}
	}
	setDuration(&c.MinSessionTimeout, 6*time.Second)
	setDuration(&c.MaxSessionTimeout, 30*time.Minute)
	setDuration(&c.NewMemberJoinTimeout, 5*time.Minute)
	setDuration(&c.OffsetsRetention, 7*24*time.Hour)
	setDuration(&c.RetentionCheckInterval, 10*time.Minute)
	c.InitialRebalanceDelay = max(c.InitialRebalanceDelay, 0)
	setCount(&c.MaxOffsetMetadataBytes, 4096)
	setCount(&c.MaxMembers, 10_000)
	setCount(&c.MaxGroups, 100_000)
	setCount(&c.MaxMemberBytes, 1<<20)
	setCount(&c.MaxGroupBytes, 8<<20)
	setCount(&c.MaxBytes, 64<<20)
	setDuration(&c.ConsumerSessionTimeout, 45*time.Second)
	setDuration(&c.ConsumerHeartbeatInterval, 5*time.Second)
	setDuration(&c.ConsumerAssignmentPause, 20*time.Microsecond)
	setCount(&c.ConsumerMaxMembers, 10_000)
	if c.Topics == nil {
		c.Topics = func() Topics { return noTopics{} }
	}
	if c.Timeouts == nil {
		c.Timeouts = func(string) (_, _ time.Duration) { return 0, 0 }
	}
	if c.IsQueue == nil {
		c.IsQueue = func(string) bool { return false }
	}
	if c.OffsetsInLogOrder == nil {
		c.OffsetsInLogOrder = func() bool { return true }
	}
	if c.DeletesPending == nil {
		c.DeletesPending = func() bool { return true }
	}
	if c.Date == nil {
		c.Date = time.Time.UnixMilli
	}
	if c.ExpiryDate == nil {
		date := c.Date
		c.ExpiryDate = func(now time.Time) (int64, bool) { return date(now), true }
	}
	if c.NewMemberID == nil {
		c.NewMemberID = uuid.NewString
	}
	return c
}
