// Package record defines the log's basic types and the encoding of batches and entries.
//
// It knows Offset, Index and Term, Kafka record batches of format 2, and entries, the payloads of Raft
// log entries. It does no I/O and knows nothing of segments, Raft, clients or partition names.
//
// A batch is what a producer sends. It is stored, replicated and served without being re-encoded: the
// leader stamps only the base offset and the leader epoch, which the CRC does not cover. Numbers are
// big-endian, as in the Kafka protocol (KIP-98, org.apache.kafka.common.record.DefaultRecordBatch):
//
//	 0 base offset        int64    stamped by the leader
//	 8 batch length       int32    bytes after this field
//	12 leader epoch       int32    stamped by the leader
//	16 magic              int8     2
//	17 crc                uint32   CRC-32C of everything from 21 on
//	21 attributes         int16    codec (bits 0-2), timestamp type, transactional, control
//	23 last offset delta  int32
//	27 base timestamp     int64    milliseconds since 1970
//	35 max timestamp      int64
//	43 producer id        int64    -1 for none
//	51 producer epoch     int16
//	53 base sequence      int32
//	57 record count       int32
//	61 records            compressed as a whole when the attributes name a codec
//
// An entry holds batches of any partitions of a shard, and commands for the shard's state machines. Its
// table of batches is at the end, so that batches can be appended as they arrive, and readers that need
// only their positions can read the footer alone:
//
//	| batch | batch | ... | row 0 | row 1 | ... | commands | trailer |
//	                      '------------- footer --------------------'
//
// See BatchInfo and AppendFooter; numbers are little-endian. Batches are protected by their own CRCs
// and compared with their rows, the footer by a CRC in the record header of log/segment.
//
// All functions depend only on their arguments and are safe for concurrent use. Parsers never panic on
// invalid input and never allocate more than the caller's limit; their errors wrap ErrCorrupt.
//
// This package is part of Stela's implementation, and its API may change in any release.
package record
