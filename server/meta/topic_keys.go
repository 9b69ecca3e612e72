package meta

import "strconv"

// The topic configs that this server uses.
const (
	KeyCleanupPolicy     = "cleanup.policy"
	KeyCompressionType   = "compression.type"
	KeyEventStore        = "eventstore.enable"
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
	keySegmentMs           = "segment.ms"
	keyTimestampDifference = "message.timestamp.difference.max.ms"
	keyMaxRecordBytes      = "max.decompressed.message.bytes"
)

// MaxMessageBytes is the maximum size of a batch, whatever max.message.bytes says: it has to fit into one segment of the log,
// and a node reads it as a whole. Larger values of that config are accepted, as in Kafka, where socket.request.max.bytes is a similar limit.
const MaxMessageBytes = 63 << 20

// SmallBatchBytes is the maximum size of a batch that every release supports. Until all nodes know LargeBatches, neither a batch nor
// max.message.bytes may be larger: nodes with feature level 0 would use the default instead of such a value.
const SmallBatchBytes = 32 << 20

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
			Documentation: "What happens to old records: delete removes them by age and size. compact keeps the newest record of each key; each record needs one. If it is empty, all records stay.",
		},
		{
			Name: keyGzipLevel, Type: TypeInt, Default: "-1", synonyms: same(keyGzipLevel), check: validateGzipLevel,
			Documentation: "The level for compression.type=gzip; -1 for the usual one.",
		},
		{
			Name: keyLZ4Level, Type: TypeInt, Default: "9", synonyms: same(keyLZ4Level), check: validateRange(1, 17),
			Documentation: "The level for compression.type=lz4. 9, the default, is the fast compressor, as in Kafka.",
		},
		{
			Name: KeyCompressionType, Type: TypeString, Default: "producer", synonyms: same(KeyCompressionType),
			check:         oneOf("uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"),
			Documentation: "How batches are stored. producer keeps them as they were sent. With any other value, the leader recompresses batches that came with another codec, which takes CPU time.",
		},
		{
			Name: keyZstdLevel, Type: TypeInt, Default: "3", synonyms: same(keyZstdLevel), check: validateRange(-131072, 22),
			Documentation: "The level for compression.type=zstd.",
		},
		{
			Name: keyDeleteRetention, Type: TypeLong, Default: "86400000", synonyms: same("log.cleaner.delete.retention.ms"), check: atLeast(0),
			Documentation: "How long the tombstone of a deleted key stays in a compacted topic, for consumers that have not read it. After that it goes with the next compaction, which needs new records.",
		},
		{
			Name: "errors.deadletterqueue.group.enable", Type: TypeBoolean, Default: "false",
			Documentation: "Whether share groups may store undeliverable records in this topic.",
			NoEffect:      "There are no share groups.",
		},
		{
			Name: KeyEventStore, Type: TypeBoolean, Default: "false",
			Documentation: "Whether records with the same key form a stream with versions, to which appends can be conditional. Such a topic keeps all records. Setting it on an existing topic indexes its records, and cannot be undone. It is described as read-only, so that MirrorMaker does not copy it.",
		},
		{
			Name: "file.delete.delay.ms", Type: TypeLong, Default: "60000", synonyms: same("log.segment.delete.delay.ms"), check: atLeast(0),
			Documentation: "How long the files of deleted segments stay.",
			NoEffect:      "A segment is deleted once it has no live records and no readers.",
		},
		{
			Name: "flush.messages", Type: TypeLong, Default: maxLong, synonyms: same("log.flush.interval.messages"), check: atLeast(1),
			Documentation: "After how many records a partition is synced to disk.",
			NoEffect:      "Every batch is on disk at a majority before it is acknowledged.",
		},
		{
			Name: "flush.ms", Type: TypeLong, Default: maxLong, synonyms: same("log.flush.interval.ms", "log.flush.scheduler.interval.ms"), check: atLeast(0),
			Documentation: "After what time a partition is synced to disk.",
			NoEffect:      "Every batch is on disk at a majority before it is acknowledged.",
		},
		{
			Name: "follower.replication.throttled.replicas", Type: TypeList, Default: "",
			Documentation: "The replicas that are throttled when they follow.",
			NoEffect:      "Replication is not throttled by topic.",
		},
		{
			Name: "index.interval.bytes", Type: TypeInt, Default: "4096", synonyms: same("log.index.interval.bytes"), check: atLeast(0),
			Documentation: "After how many bytes the index gets another entry.",
			NoEffect:      "The index has one row for each run of batches.",
		},
		{
			Name: "leader.replication.throttled.replicas", Type: TypeList, Default: "",
			Documentation: "The replicas that are throttled when they lead.",
			NoEffect:      "Replication is not throttled by topic.",
		},
		{
			Name: "local.retention.bytes", Type: TypeLong, Default: "-2", synonyms: same("log.local.retention.bytes"), check: atLeast(-2),
			Documentation: "How much of a partition stays on local disks when older data is in remote storage.",
			NoEffect:      "There is no remote storage: all that is retained is local.",
		},
		{
			Name: "local.retention.ms", Type: TypeLong, Default: "-2", synonyms: same("log.local.retention.ms"), check: atLeast(-2),
			Documentation: "How long records stay on local disks when older data is in remote storage.",
			NoEffect:      "There is no remote storage: all that is retained is local.",
		},
		{
			Name: keyMaxCompactionLag, Type: TypeLong, Default: maxLong, synonyms: same("log.cleaner.max.compaction.lag.ms"), check: atLeast(1),
			Documentation: "The time after which a record of a compacted topic is compacted although little else is new.",
		},
		{
			Name: keyMaxRecordBytes, Type: TypeInt, Default: maxRecordBytes, synonyms: same(keyMaxRecordBytes), check: validateRange(1, 2147483639),
			Documentation: "The maximum size of a record in a compressed batch, when it is decompressed. No batch may have more than 64 MiB of them.",
		},
		{
			Name: KeyMaxMessageBytes, Type: TypeInt, Default: strconv.Itoa(1<<20 + 12), synonyms: same("message.max.bytes"), check: atLeast(0),
			Documentation: "The maximum size of a batch in bytes after compression, including 12 bytes of its header. No batch may be larger than 63 MiB.",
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
			Documentation: "How far a record's timestamp may be after the broker's time, unless the broker sets the timestamps.",
		},
		{
			Name: KeyTimestampBefore, Type: TypeLong, Default: maxLong, synonyms: same("log.message.timestamp.before.max.ms"), fallback: keyTimestampDifference, check: atLeast(0),
			Documentation: "How far a record's timestamp may be before the broker's time, unless the broker sets the timestamps.",
		},
		{
			Name: keyTimestampDifference, Type: TypeLong, Default: maxLong, synonyms: same("log.message.timestamp.difference.max.ms"), check: atLeast(0),
			Documentation: "The older config for both message.timestamp.before.max.ms and message.timestamp.after.max.ms. It is used for each of them that is not set.",
		},
		{
			Name: KeyTimestampType, Type: TypeString, Default: "CreateTime", synonyms: same("log.message.timestamp.type"), check: oneOf("CreateTime", logTimestampAppend),
			Documentation: "Source of record timestamps: CreateTime (producer) or LogAppendTime (broker).",
		},
		{
			Name: keyMinDirtyRatio, Type: TypeDouble, Default: "0.5", synonyms: same("log.cleaner.min.cleanable.ratio"), check: validateFraction,
			Documentation: "The part of a compacted partition, in bytes, that must be new before it is compacted again.",
		},
		{
			Name: keyMinCompactionLag, Type: TypeLong, Default: "0", synonyms: same("log.cleaner.min.compaction.lag.ms"), check: atLeast(0),
			Documentation: "The minimum time that a record stays in a compacted topic, also when a newer one has the same key.",
		},
		{
			Name: KeyMinInsyncReplicas, Type: TypeInt, Default: "1", synonyms: same(KeyMinInsyncReplicas), check: atLeast(1),
			Documentation: "How many replicas must be in sync for writes with acks=all, and have them on disk before they are acknowledged. Values up to a majority change nothing: a majority always has them.",
		},
		{
			Name: "preallocate", Type: TypeBoolean, Default: "false", synonyms: same("log.preallocate"),
			Documentation: "Whether segments are created in their full size.",
			NoEffect:      "Segments are always preallocated.",
		},
		{
			Name: "remote.copy.lag.bytes", Type: TypeLong, Default: "-1", synonyms: same("log.remote.copy.lag.bytes"), check: atLeast(-1),
			Documentation: "After how many newer bytes a segment is copied to remote storage.",
			NoEffect:      "There is no remote storage.",
		},
		{
			Name: "remote.copy.lag.ms", Type: TypeLong, Default: "0", synonyms: same("log.remote.copy.lag.ms"), check: atLeast(-1),
			Documentation: "After what time a segment is copied to remote storage.",
			NoEffect:      "There is no remote storage.",
		},
		{
			Name: "remote.log.copy.disable", Type: TypeBoolean, Default: "false",
			Documentation: "Whether new segments stay out of remote storage.",
			NoEffect:      "There is no remote storage.",
		},
		{
			Name: "remote.log.delete.on.disable", Type: TypeBoolean, Default: "false",
			Documentation: "Whether remote data is deleted when remote storage is turned off.",
			NoEffect:      "There is no remote storage.",
		},
		{
			Name: "remote.storage.enable", Type: TypeBoolean, Default: "false", check: onlyFalse,
			Documentation: "Whether old segments go to remote storage, which this server does not have: only false is accepted.",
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
			Name: "segment.bytes", Type: TypeInt, Default: "1073741824", synonyms: same("log.segment.bytes"), check: atLeast(14),
			Documentation: "The size at which a segment ends.",
			NoEffect:      "All partitions of a node share one log, whose segments have a size of their own.",
		},
		{
			Name: "segment.index.bytes", Type: TypeInt, Default: "10485760", synonyms: same("log.index.size.max.bytes"), check: atLeast(4),
			Documentation: "The largest size of a segment's index.",
			NoEffect:      "The index grows as it needs to.",
		},
		{
			Name: "segment.jitter.ms", Type: TypeLong, Default: "0", check: atLeast(0),
			synonyms:      []synonym{{"log.roll.jitter.ms", 1}, {"log.roll.jitter.hours", hour}},
			Documentation: "By how much the age varies at which segments end.",
			NoEffect:      "Segments end by size alone.",
		},
		{
			Name: keySegmentMs, Type: TypeLong, Default: "604800000", check: atLeast(1),
			synonyms:      []synonym{{"log.roll.ms", 1}, {"log.roll.hours", hour}},
			Documentation: "The time after which the newest records of a compacted topic can be compacted, unless max.compaction.lag.ms is shorter. Before that they are only when the segment of the log that holds them is full.",
		},
		{
			Name: "unclean.leader.election.enable", Type: TypeBoolean, Default: "false", synonyms: same("unclean.leader.election.enable"),
			Documentation: "Whether a replica may lead that lacks acknowledged records.",
			NoEffect:      "A replica that lacks acknowledged records never leads.",
		},
	}
}
