package kinds

// Commands in Raft entries. Each comment ends with the layout of the command's body, in which
// numbers are little-endian and times are milliseconds since 1970. A node exits when it has to
// apply an unknown kind, so a new command needs a feature level (server/internal/cluster/meta/features.go).
const (
	// CommandStamp is the first command of every entry of a data shard: generation u64, number u64,
	// time u64.
	CommandStamp uint8 = 1
	// CommandLogStart moves the start of a partition: partition u32, offset u64.
	CommandLogStart uint8 = 2
	// CommandDropPartition removes a partition of a deleted topic: partition u32.
	CommandDropPartition uint8 = 3
	// CommandVersions assigns stream versions to the records of one batch: partition u32, base
	// offset u64, then for each event its key length uvarint, key, version uvarint, offset minus
	// base uvarint and streams.EventID (16 bytes).
	CommandVersions uint8 = 4
	// CommandSequence advances a producer's sequence without storing records: partition u32,
	// producer id u64, epoch u16, first sequence u32, last sequence u32, base offset u64.
	CommandSequence uint8 = 5
	// CommandExpireProducer forgets an idle producer: partition u32, producer id u64, time of its
	// last entry u64.
	CommandExpireProducer uint8 = 6
	// CommandFeatureLevel raises the shard's feature level: level u32.
	CommandFeatureLevel uint8 = 7
	// CommandRewrite replaces runs of a partition with the entry's batches: partition u32, first
	// offset u64, last offset u64, then the term u64 and maximum timestamp u64 of the last run.
	CommandRewrite uint8 = 8
	// CommandCompacted records how far a partition is compacted: partition u32, offset u64, then for
	// each tombstone mark an offset u64 and a time u64.
	CommandCompacted uint8 = 9
	// CommandBeginTransaction opens a transaction in a partition: partition u32, producer id u64,
	// epoch u16, transaction u64, offset of its first record u64.
	CommandBeginTransaction uint8 = 10
	// CommandEndTransaction ends a transaction in a partition: partition u32, producer id u64, epoch
	// u16, transaction u64, offset of its marker u64, committed u8.
	CommandEndTransaction uint8 = 11
	// CommandAppendTime records when the events of a rewrite were first appended, up to the next
	// such command: first offset u64, time u64.
	CommandAppendTime uint8 = 12
	// CommandConvert is a step of a partition's conversion to an event store: partition u32, step u8
	// (1 begin, 2 index the runs of this rewrite, 3 finish), first offset to index u64.
	CommandConvert uint8 = 13
	// CommandTags indexes the events of one batch: partition u32, base offset u64, then for each
	// event its offset minus base uvarint, a count uvarint and as many index.TagHash (16 bytes each).
	CommandTags uint8 = 14
	// CommandTruncate moves the start of a stream: partition u32, version u64, erase u8, key.
	CommandTruncate uint8 = 15
	// CommandGroup holds a record of server/internal/coordination/group.
	CommandGroup uint8 = 16
	// CommandMetadata holds a record of server/internal/cluster/meta. It is the only command of shard 0.
	CommandMetadata uint8 = 17
	// CommandTransaction holds a record of server/internal/coordination/transaction.
	CommandTransaction uint8 = 18
	// CommandErasure is a step of a stream's erasure: partition u32, first version that stays u64,
	// step u8 (1 the events are redacted, 2 done), key. Version 0 only orders a purge.
	CommandErasure uint8 = 19
	// CommandQueue changes a queue's delivery state in a partition: the key of its RowQueue without
	// the kind, wake waiting workers u8, length uvarint and value of that row (empty deletes it), a
	// count and the first offsets of the RowPending to delete (uvarints), then for each RowPending to
	// write its first offset uvarint, length uvarint and value.
	CommandQueue uint8 = 20
	// CommandSlice replaces runs with a slice in the tier, and is alone in its entry: the value of
	// RowSlice, with the entry that the leader had applied before it read the runs.
	CommandSlice uint8 = 21
	// CommandTierMarks holds the new value of RowTierMarks. An empty one changes nothing.
	CommandTierMarks uint8 = 22
	// CommandPlace says that a partition's batches in this entry are placed, and may have gaps before and
	// between them: partition u32, first offset of their run u64.
	CommandPlace uint8 = 23
	// CommandTimeBounds lowers the maximum timestamps of a partition's runs, and is alone in its entry:
	// partition u32, first offset u64, then for each bound its last offset u64 and time u64.
	CommandTimeBounds uint8 = 24
	// CommandInTier records whether the tier may have objects of a partition: partition u32, has objects u8.
	CommandInTier uint8 = 25
	// CommandEraseRecord starts the erasure of one record: partition u32, offset u64, its timestamp u64.
	CommandEraseRecord uint8 = 27
	// CommandRecordErasure is CommandErasure for a RowRecordErasure.
	CommandRecordErasure uint8 = 28
)
