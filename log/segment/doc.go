// Package segment reads and writes the files of the log, checks them, and finds the end of valid data
// after a crash.
//
// It does not know which segments exist and who writes them (package log), nor the meaning of payloads
// beyond the checks of log/record.
//
// A position identifies a byte of the log: segment number << 30 | offset in the file. A file consists
// of a header and records that start at multiples of 512:
//
//	0                4096 (or more)     x                     y          SegmentBytes
//	| FileHeader     | record | padding | record    | padding | zeros ...  |
//
// A record is a 64-byte header and a payload (little-endian):
//
//	 0 crc u32            over header[4:64], seeded with the checksum of the node's incarnation
//	 4 magic u16          0x5e1a
//	 6 version u8         1
//	 7 kind u8            Raft's log type, or one of this package's markers, from 0xf0
//	 8 position i64       of this record; a copy at another position is invalid
//	16 index u64          24 term u64
//	32 payload bytes u32
//	36 tail bytes u32     size of the end of the payload that tail crc covers
//	40 tail crc u32
//	44 shard u8           45 flags u8 (1: backfilled)       46 zero u16
//	48 durable i64        the log was durable up to here when this record was queued
//	56 applied u64        the shard's applied index at that time
//	64 payload ...        padded with zeros to a multiple of 512
//
// The payload of a command is an entry of log/record: tail crc covers its footer, and its batches have
// their own checksums. For all other records tail crc covers the whole payload.
//
// This package never changes or deletes bytes written before, and returns no unchecked data. Invalid
// bytes are reported as a *CorruptError, which wraps record.ErrCorrupt; read errors are returned
// unchanged and never taken for a torn write. Memory is bounded by one payload. Functions are safe for
// concurrent use; a Cursor is not.
//
// This package is part of Stela's implementation, and its API may change in any release.
package segment
