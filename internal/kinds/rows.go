package kinds

// The first byte of the keys in a data shard's state, which log/index stores and snapshots carry.
// Each comment gives the rest of the key, which is big-endian, and the value, which is
// little-endian. All rows of shard 0 belong to server/internal/cluster/meta.
const (
	// RowAborted holds a chunk of a partition's aborted transactions.
	//
	//	key:   partition u32, chunk u32
	//	value: for each: producer id u64, first offset u64, marker offset u64, stable offset u64
	RowAborted byte = 'a'
	// RowStreamStart says where a truncated stream begins.
	//
	//	key:   partition u32, the stream's key
	//	value: first version u64, first version that is not to be erased u64
	RowStreamStart byte = 'b'
	// RowLastStamp identifies the last entry that was applied. The key has no other part.
	//
	//	value: term u64, generation u64, number u64
	RowLastStamp byte = 'c'
	// RowProducer holds the state of an idempotent producer in one partition.
	//
	//	key:   partition u32, producer id u64
	//	value: epoch u16, batch count u8 (the top bit marks an open transaction), time u64;
	//	       for each batch: first sequence u32, last sequence u32, base offset u64;
	//	       with an open transaction: its number u64, first offset u64, start time u64
	RowProducer byte = 'd'
	// RowErasure holds a stream's erasure until it is done.
	//
	//	key:   partition u32, the stream's key
	//	value: first version that may not be redacted u64, first version that stays u64,
	//	       the entry that reported the events as redacted or 0 u64
	RowErasure byte = 'e'
	// RowFeatureLevel holds the shard's feature level, and is absent at level 0. The key has no
	// other part.
	//
	//	value: level u32
	RowFeatureLevel byte = 'f'
	// RowGroup is followed by a key of server/internal/coordination/group, which also defines the value.
	RowGroup byte = 'g'
	// RowRecordErasure holds a record's erasure until it is done.
	//
	//	key:   partition u32, offset u64
	//	value: as of RowErasure, with a number that identifies the request in place of the versions
	RowRecordErasure byte = 'k'
	// RowSlice describes an object in the tier.
	//
	//	key:   partition u32, last offset u64
	//	value: partition u32, first offset u64, last offset u64, term u64, maximum timestamp u64, entry u64,
	//	       nonce u64, bytes u32, bytes of batches u32, blocks u32, checksum of the directory u32,
	//	       has events u8, ends without a timestamp u8, and from feature level 10 the time of the last write u64
	RowSlice byte = 'l'
	// RowTierMarks holds the recent marks of the shard's leaders in the tier, separated by spaces. The
	// key has no other part.
	RowTierMarks byte = 'm'
	// RowErasedRecord names a record that is erased by its position, or about to be.
	//
	//	key:   partition u32, offset u64
	//	value: its timestamp u64
	RowErasedRecord byte = 'n'
	// RowPartition holds what the index knows about a partition besides its runs.
	//
	//	key:   partition u32
	//	value: flags u8 (1 dropped, 2 has gaps, 4 has transactions, 8 converted, 16 being indexed,
	//	       32 has truncated streams, 64 may have objects in the tier, 128 its last run is placed),
	//	       log start u64, high watermark u64, entry u64, term u64, timestamp floor u64;
	//	       while it is being indexed: the next offset to index u64;
	//	       with flag 64: the offset after the last slice, or 0 u64;
	//	       after a rewrite: the body of CommandCompacted without the partition
	RowPartition byte = 'p'
	// RowQueue holds a queue's cursor in a partition. Offsets below it are settled, unless a
	// RowPending lists them.
	//
	//	key:   partition u32, length of the queue's name uvarint, name
	//	value: uvarints: epoch, records that wait for their dead letters, cursor, then the totals
	//	       of accepted, retried, failed and expired records; from level 6 on, unless both are 0,
	//	       those of removed and cancelled records
	RowQueue byte = 'q'
	// RowPending holds a range of offsets that a queue has not settled. From level 6 on, the
	// value may also be the single byte 0, for a cancelled record beyond the cursor.
	//
	//	key:   as of RowQueue, then first offset u64
	//	value: uvarints: last minus first offset, failed deliveries, due time or 0,
	//	       why the records wait for their dead letters (0 they do not, 1 rejected, 2 over the limit)
	//	       from level 6, optionally: the last lock was lost u8, a worker chose the due time u8, then
	//	       uvarints: repeated attempts, holder and end of the lock or 0, length of the error; the error,
	//	       which only releases before 0.8 have stored
	RowPending byte = 'r'
	// RowSegment marks a segment whose summary is not in the index yet. It describes this node's
	// log, so a restore discards the rows that come with another node's snapshot.
	//
	//	key:   segment u64
	//	value: the shard's first entry in the segment u64
	RowSegment byte = 's'
	// RowTransaction is followed by a transactional id; server/internal/coordination/transaction defines the value.
	RowTransaction byte = 't'
	// RowPurgeOrder names the newest entry that reported events of a partition as redacted.
	//
	//	key:   partition u32
	//	value: entry u64, term u64
	RowPurgeOrder byte = 'u'
	// RowFormerErasure holds an erasure in a dropped partition, which a restore of its topic repeats.
	//
	//	key:   partition u32, then the hash of a stream's key in 16 bytes, or a record's offset u64
	//	value: the stream's first version that stays u64, or the record's timestamp u64
	RowFormerErasure byte = 'w'
	// RowSkipped marks an entry that has the right term but was not applied. The value is empty.
	//
	//	key: entry u64
	RowSkipped byte = 'x'
)
