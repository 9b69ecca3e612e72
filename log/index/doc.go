// Package index keeps the positions of the log's batches and the rows of state machines in Pebble.
//
// It does not know the format of entries, who leads, or what the state machines' rows mean. The log is
// the source of truth: the whole index can be rebuilt from the log and the newest snapshot. Pebble's
// write-ahead log is therefore off; after a crash the rows are those of the last flush, together with
// the Applied row that was written in the same batch.
//
// The rows (numbers are big-endian, so that keys sort):
//
//	'a' shard                           -> applied index u64
//	'p' shard partition u32             -> empty; the shard owns the partition's rows
//	'r' partition u32 first offset u64  -> 1 to 64 consecutive runs, each: uvarints last-first, index, term, position, start,
//	                                       bytes; varint max timestamp
//	'e' partition u32 term u64          -> first offset of the term u64
//	'v' partition u32 len u32 key version u64 -> 1 to 64 consecutive versions, each: offset u64, event id
//	                                       16 bytes. A stream's newest version has a row of its own.
//	't' partition u32 hash offset u64   -> empty; the event has the tag with this hash of 16 bytes
//	'g' segment u64 shard               -> per partition: uvarints partition, next offset, bytes; varint max timestamp
//	'k' shard key                       -> a state machine's row
//
// A run is the part of an entry that belongs to one partition: contiguous, complete batches. Its
// timestamp is the partition's maximum up to and including the run. It never decreases with the offset,
// so a time can be found by binary search.
//
// Committed batches are first collected in a memtable per shard. When those reach about 6 MiB together,
// they are written to Pebble as one batch. Of a row that changes often only the last value is written,
// the runs of thousands of entries become one row per partition, and a stream's versions share rows
// too. Lookups consult the memtable and Pebble, unless a Bloom filter says that a stream is new. Range
// scans (Scan, EpochEnd), range deletions, ReplaceRuns and Snapshot flush the memtable first, except
// for a Scan of a kind of row that the memtable does not hold. Producers' states are Deferred values,
// which are encoded only when they are flushed or read.
//
// A shard that is rebuilt in steps has Applied 0 until SetApplied is called last. If the node restarts
// in between, it sees that it must start over, whatever was flushed.
//
// A Batch is applied atomically and visible to readers at once; Flush makes committed batches durable.
// An Index is safe for concurrent use, a Batch and a Snapshot are not.
//
// Background errors are reported to Config.Fatal. Hanging disks are detected by the log's watchdog,
// since index and log share a data directory. An invalid row is an error that wraps record.ErrCorrupt
// and contains the key.
//
// This package is part of Stela's implementation, and its API may change in any release.
package index
