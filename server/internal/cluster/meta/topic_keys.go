package meta

import "strconv"

// The topic configs that this server uses.
const (
	KeyCleanupPolicy     = "cleanup.policy"
	KeyCompressionType   = "compression.type"
	KeyEventStore        = "eventstore.enable"
	KeyEventTags         = "eventstore.tags"
	KeyMaxMessageBytes   = "max.message.bytes"
	KeyMinInsyncReplicas = "min.insync.replicas"
	KeyRetentionBytes    = "retention.bytes"
	KeyRetentionMs       = "retention.ms"
	KeyTimestampAfter    = "message.timestamp.after.max.ms"
	KeyTimestampBefore   = "message.timestamp.before.max.ms"
	KeyTimestampType     = "message.timestamp.type"

	keyGzipLevel           = "compression.gzip.level"
	keyLZ4Level            = "compression.lz4.level"
	keyZstdLevel           = "compression.zstd.level"
	keyMinCompactionLag    = "min.compaction.lag.ms"
	keyMaxCompactionLag    = "max.compaction.lag.ms"
	keyMinDirtyRatio       = "min.cleanable.dirty.ratio"
	keyDeleteRetention     = "delete.retention.ms"
	keySegmentBytes        = "segment.bytes"
	keySegmentMs           = "segment.ms"
	keyTimestampDifference = "message.timestamp.difference.max.ms"
	keyMaxRecordBytes      = "max.decompressed.message.bytes"
)

// MaxMessageBytes is the maximum size of a batch, whatever max.message.bytes says: it has to fit into one segment of the log,
// and a node reads it as a whole. Larger values of that config are accepted, as in Kafka, where socket.request.max.bytes is a similar limit.
const MaxMessageBytes = 63 << 20

const (
	maxLong        = "9223372036854775807"
	maxRecordBytes = "2147483639" // Kafka's limit, and default, for a record
	second         = int64(1000)
	minute         = 60 * second
	hour           = 60 * minute

	logTimestampAppend = "LogAppendTime"
	policyCompact      = "compact"
	policyDelete       = "delete"
)

// topicKeys returns all configs of a topic, sorted by name.
func topicKeys() []ConfigKey {
	same := func(names ...string) []synonym {
		var list []synonym
		for _, name := range names {
			list = append(list, synonym{name, 1})
		}
		return list
	}
	return []ConfigKey{
		{
			Name: KeyCleanupPolicy, Type: TypeList, Default: policyDelete, synonyms: same("log.cleanup.policy"), check: someOf(policyCompact, policyDelete),
			Documentation: "What happens to old records: delete removes them by age and size, and compact keeps the newest record for each key. A compacted topic requires a key on every record. If it is empty, all records stay.",
		},
		{
			Name: keyGzipLevel, Type: TypeInt, Default: "-1", synonyms: same(keyGzipLevel), check: validateGzipLevel,
			Documentation: "The level for compression.type=gzip; -1 for gzip's default.",
		},
		{
			Name: keyLZ4Level, Type: TypeInt, Default: "9", synonyms: same(keyLZ4Level), check: validateRange(1, 17),
			Documentation: "The level for compression.type=lz4. 9, the default, is the fast compressor, as in Kafka.",
		},
		{
			Name: KeyCompressionType, Type: TypeString, Default: "producer", synonyms: same(KeyCompressionType),
			check:         oneOf("uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"),
			Documentation: "How batches are stored. producer keeps them as they were sent. With any other value, the leader recompresses batches that use a different codec, which costs CPU time.",
		},
		{
			Name: keyZstdLevel, Type: TypeInt, Default: "3", synonyms: same(keyZstdLevel), check: validateRange(-131072, 22),
			Documentation: "The level for compression.type=zstd.",
		},
		{
			Name: keyCopyChecked, Type: TypeString, Default: "",
			Documentation: "When stela link last knew that this compacted copy had missed no tombstone of its source. The nodes do not interpret it.",
		},
		{
			Name: KeyCopyDefaults, Type: TypeString, Default: "", check: validateDefaults,
			Documentation: "The values that the topic inherits, as a JSON object: the defaults of its source's brokers, or what an event store implies. They override the defaults of Stela's brokers, and the topic's own configs override them.",
		},
		{
			Name: KeyCopyOrigin, Type: TypeString, Default: "",
			Documentation: "What a link, an import or a topic restore has copied into this topic. These commands set and read it.",
		},
		{
			Name: KeyCopySource, Type: TypeString, Default: "", check: validateCopySource,
			Documentation: "What the topic is being copied from. While it is set, the topic is closed: it rejects producers, and retention deletes nothing. It can be set only when the topic is created, and deleting it opens the topic for good.",
		},
		{
			Name: keyDeleteRetention, Type: TypeLong, Default: "86400000", synonyms: same("log.cleaner.delete.retention.ms"), check: atLeast(0),
			Documentation: "How long a compacted topic keeps a tombstone, so that consumers can see the deletion. The next compaction after that removes it; compaction runs only when there are new records.",
		},
		{
			Name: KeyTakesDeadLetters, Type: TypeBoolean, Default: "false",
			Documentation: "Whether queues may store their dead letters in this topic. Such a topic ignores the brokers' defaults for retention and compaction, and keeps its records.",
		},
		{
			Name: KeyEventStore, Type: TypeBoolean, Default: "false",
			Documentation: "Whether records with the same key form a versioned stream that supports conditional appends. Such a topic keeps all records, unless you erase their data. Setting it on an existing topic indexes its records, and cannot be undone. It is described as read-only, so that MirrorMaker does not copy it.",
		},
		{
			Name: KeyEventTags, Type: TypeBoolean, Default: "false",
			Documentation: "Whether the types and tags of events are indexed, for fast queries and for appends with a condition. It can be set only when the topic is created, and makes it an event store with one partition.",
		},
		{
			Name: "file.delete.delay.ms", Type: TypeLong, Default: "60000", synonyms: same("log.segment.delete.delay.ms"), check: atLeast(0),
			Documentation: "How long to wait before deleting a removed segment's files.",
			NoEffect:      "A segment is deleted once it has no live records and no readers.",
		},
		{
			Name: "flush.messages", Type: TypeLong, Default: maxLong, synonyms: same("log.flush.interval.messages"), check: atLeast(1),
			Documentation: "The number of records between syncs of a partition.",
			NoEffect:      "Every batch is synced to disk on a majority before it is acknowledged.",
		},
		{
			Name: "flush.ms", Type: TypeLong, Default: maxLong, synonyms: same("log.flush.interval.ms", "log.flush.scheduler.interval.ms"), check: atLeast(0),
			Documentation: "The time between syncs of a partition.",
			NoEffect:      "Every batch is synced to disk on a majority before it is acknowledged.",
		},
		{
			Name: "follower.replication.throttled.replicas", Type: TypeList, Default: "",
			Documentation: "The replicas that are throttled as followers.",
			NoEffect:      "Replication is not throttled by topic.",
		},
		{
			Name: "index.interval.bytes", Type: TypeInt, Default: "4096", synonyms: same("log.index.interval.bytes"), check: atLeast(0),
			Documentation: "The number of bytes between index entries.",
			NoEffect:      "The index has one row for each run of batches.",
		},
		{
			Name: "leader.replication.throttled.replicas", Type: TypeList, Default: "",
			Documentation: "The replicas that are throttled as leaders.",
			NoEffect:      "Replication is not throttled by topic.",
		},
		{
			Name: KeyLocalBytes, Type: TypeLong, Default: "-2", synonyms: same("log.local.retention.bytes"), check: atLeast(-2),
			Documentation: "How much of a partition stays on the nodes' disks if the topic is tiered: at most the retention, which -2 stands for. Records move earlier when a disk is filling up.",
		},
		{
			Name: KeyLocalMs, Type: TypeLong, Default: "-2", synonyms: same("log.local.retention.ms"), check: atLeast(-2),
			Documentation: "How long records stay on the nodes' disks if the topic is tiered: at most the retention, which -2 stands for. Records move earlier when a disk is filling up.",
		},
		{
			Name: keyMaxCompactionLag, Type: TypeLong, Default: maxLong, synonyms: same("log.cleaner.max.compaction.lag.ms"), check: atLeast(1),
			Documentation: "The maximum time until a record is compacted, even if the dirty ratio has not been reached.",
		},
		{
			Name: keyMaxRecordBytes, Type: TypeInt, Default: maxRecordBytes, synonyms: same(keyMaxRecordBytes), check: validateRange(1, 2147483639),
			Documentation: "The maximum decompressed size of a record in a compressed batch. A whole batch may not exceed 64 MiB when decompressed.",
		},
		{
			Name: KeyMaxMessageBytes, Type: TypeInt, Default: strconv.Itoa(1<<20 + 12), synonyms: same("message.max.bytes"), check: atLeast(0),
			Documentation: "The maximum size of a batch in bytes after compression, including 12 bytes of its header. No batch may be larger than 63 MiB, which is the default of a dead-letter topic.",
		},
		{
			Name: "message.downconversion.enable", Type: TypeBoolean, Default: "true", synonyms: same("log.message.downconversion.enable"),
			Documentation: "Whether old clients get batches in an older format.",
			NoEffect:      "Batches are served as they were produced.",
		},
		{
			Name: "message.format.version", Type: TypeString, Default: "3.0-IV1", synonyms: same("log.message.format.version"),
			Documentation: "The format in which batches are stored.",
			NoEffect:      "Batches are stored as they were produced, in format 2.",
		},
		{
			Name: KeyTimestampAfter, Type: TypeLong, Default: "3600000", synonyms: same("log.message.timestamp.after.max.ms"), fallback: keyTimestampDifference, check: atLeast(0),
			Documentation: "How far a record's timestamp may be ahead of the broker's clock, unless the broker sets the timestamps.",
		},
		{
			Name: KeyTimestampBefore, Type: TypeLong, Default: maxLong, synonyms: same("log.message.timestamp.before.max.ms"), fallback: keyTimestampDifference, check: atLeast(0),
			Documentation: "How far a record's timestamp may be behind the broker's clock, unless the broker sets the timestamps.",
		},
		{
			Name: keyTimestampDifference, Type: TypeLong, Default: maxLong, synonyms: same("log.message.timestamp.difference.max.ms"), check: atLeast(0),
			Documentation: "The predecessor of message.timestamp.before.max.ms and message.timestamp.after.max.ms. It applies to whichever of the two is not set.",
		},
		{
			Name: KeyTimestampType, Type: TypeString, Default: "CreateTime", synonyms: same("log.message.timestamp.type"), check: oneOf("CreateTime", logTimestampAppend),
			Documentation: "Source of record timestamps: CreateTime (producer) or LogAppendTime (broker).",
		},
		{
			Name: keyMinDirtyRatio, Type: TypeDouble, Default: "0.5", synonyms: same("log.cleaner.min.cleanable.ratio"), check: validateFraction,
			Documentation: "The fraction of a partition's bytes that must be uncompacted before compaction runs again.",
		},
		{
			Name: keyMinCompactionLag, Type: TypeLong, Default: "0", synonyms: same("log.cleaner.min.compaction.lag.ms"), check: atLeast(0),
			Documentation: "The minimum time that a record stays in a compacted topic, even if a newer record has the same key.",
		},
		{
			Name: KeyMinInsyncReplicas, Type: TypeInt, Default: "1", synonyms: same(KeyMinInsyncReplicas), check: atLeast(1),
			Documentation: "How many replicas must be in sync, and have a write on disk, before a write with acks=all is acknowledged. A majority is always required, so only larger values have an effect.",
		},
		{
			Name: "preallocate", Type: TypeBoolean, Default: "false", synonyms: same("log.preallocate"),
			Documentation: "Whether segments are created at their full size.",
			NoEffect:      "Segments are always preallocated.",
		},
		{
			Name: "remote.copy.lag.bytes", Type: TypeLong, Default: "-1", synonyms: same("log.remote.copy.lag.bytes"), check: atLeast(-1),
			Documentation: "How many newer bytes must exist before a segment is copied to remote storage.",
			NoEffect:      "Records are uploaded when their local retention ends.",
		},
		{
			Name: "remote.copy.lag.ms", Type: TypeLong, Default: "0", synonyms: same("log.remote.copy.lag.ms"), check: atLeast(-1),
			Documentation: "How long to wait before a segment is copied to remote storage.",
			NoEffect:      "Records are uploaded when their local retention ends.",
		},
		{
			Name: keyCopyDisable, Type: TypeBoolean, Default: "false",
			Documentation: "Whether further records of a tiered topic stay out of the tier.",
		},
		{
			Name: "remote.log.delete.on.disable", Type: TypeBoolean, Default: "false",
			Documentation: "Whether remote data is deleted when remote storage is turned off.",
			NoEffect:      "A topic cannot leave the tier.",
		},
		{
			Name: KeyRemoteStorage, Type: TypeBoolean, Default: "false",
			Documentation: "Whether old records move to the location of --tier. It cannot be turned off again.",
		},
		{
			Name: KeyRetentionBytes, Type: TypeLong, Default: "-1", synonyms: same("log.retention.bytes"),
			Documentation: "The maximum size of a partition before its oldest records are deleted; -1 for no limit.",
		},
		{
			Name: KeyRetentionMs, Type: TypeLong, Default: "604800000", check: atLeast(-1),
			synonyms:      []synonym{{"log.retention.ms", 1}, {"log.retention.minutes", minute}, {"log.retention.hours", hour}},
			Documentation: "Minimum retention time of records; -1 for unlimited.",
		},
		{
			Name: keySegmentBytes, Type: TypeInt, Default: "1073741824", synonyms: same("log.segment.bytes"), check: atLeast(14),
			Documentation: "How many of a compacted partition's newest bytes may be exempt from compaction. Below 8 MiB, it also makes a tiered topic's slices smaller. It does not set the size of files: all partitions of a node share one log, which has its own segment size.",
		},
		{
			Name: "segment.index.bytes", Type: TypeInt, Default: "10485760", synonyms: same("log.index.size.max.bytes"), check: atLeast(4),
			Documentation: "The maximum size of a segment's index.",
			NoEffect:      "The index grows as needed.",
		},
		{
			Name: "segment.jitter.ms", Type: TypeLong, Default: "0", check: atLeast(0),
			synonyms:      []synonym{{"log.roll.jitter.ms", 1}, {"log.roll.jitter.hours", hour}},
			Documentation: "The random variation in the age at which a new segment is started.",
			NoEffect:      "Segments are rolled only by size.",
		},
		{
			Name: keySegmentMs, Type: TypeLong, Default: "604800000", check: atLeast(1),
			synonyms:      []synonym{{"log.roll.ms", 1}, {"log.roll.hours", hour}},
			Documentation: "The age at which the newest records of a compacted topic become eligible for compaction, unless max.compaction.lag.ms is shorter. Younger records are eligible only once their log segment is full or they exceed segment.bytes. In a tiered topic, how long due records wait for enough others to fill a slice.",
		},
		{
			Name: "unclean.leader.election.enable", Type: TypeBoolean, Default: "false", synonyms: same("unclean.leader.election.enable"),
			Documentation: "Whether a replica that lacks acknowledged records may become leader.",
			NoEffect:      "A replica that lacks acknowledged records never becomes leader.",
		},
	}
}
