// Package log is the event log of a node. It stores the Raft logs of all shards in one sequence of segment
// files, and one goroutine writes and syncs everything that is queued together.
//
// It knows nothing of Raft's protocol, the meaning of commands, partitions or clients: package replication
// runs Raft on a Shard, and package broker reads batches at the positions that log/index stores.
//
// The files in Config.Dir (log/segment and StableStore describe their formats):
//
//	000000000001.segment    sealed: a header and records; the next segment's header states where they end
//	000000000002.segment    active: records are appended, only zeros are overwritten
//	000000000003.segment    preallocated: all zeros
//	removed.a, removed.b    the segments removed by retention
//	LOCK
//
// Each group of queued records is written with one call and synced once, with direct I/O if Config.Direct is set
// and the file system supports it (VectorFS). A shard's entries are in the order of their appends, interleaved
// with those of other shards. Raft's deletions are logical: Truncate and Compact write a marker. Only Remove
// deletes files, and only a Purge replaces one, with an edited copy.
//
// Guarantees:
//
//   - Durability: once WaitDurable returns nil, the entry and all entries before it survive a power failure,
//     provided that the disk honours syncs.
//   - Order: after a crash, the log is a prefix of what was queued.
//   - Reads: only checked data is returned. Unreadable data is never deleted, overwritten or silently skipped.
//     The exception is a purge, which drops torn writes, and unreadable entries that all other nodes have discarded.
//   - Memory: 32 bytes per entry of the Raft logs, Config.TailBytes, and up to Config.ReadBytes while consumers lag.
//     Recent entries take what Config.SpareLimit allows, plus up to 32 bytes for each entry.
//
// The first write or sync that fails, or takes longer than Config.HangTimeout, ends the log. It is not retried;
// all waiters get the error, and Config.Fatal is called. Read errors are returned. Open skips a torn write at the
// end of the log; unreadable acknowledged data is a *CorruptError.
//
// All methods are safe for concurrent use. Close ends the log's goroutines: the writer, the segment preparer, the
// repairer, the one that resizes the caches, and one for each extent that is being read ahead. DESIGN.md explains the design.
//
// This package is part of Stela's implementation, and its API may change in any release.
package log
