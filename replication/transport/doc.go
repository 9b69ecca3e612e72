// Package transport connects the nodes of a cluster. It carries the messages of their Raft groups and remote calls,
// over two connections in each direction between two nodes: one for bulk data, and a control connection for messages
// that must not wait behind it.
//
// The package implements raft.Transport, the handshake, reconnects, the wire format and the verification of received
// entries. It does not know the meaning of entries, how clusters form, or where entries are stored: ShardConfig.Pin
// provides payloads, and received ones are in pooled frames.
//
// # Wire format
//
// All numbers are little-endian. The node that dials a connection sends requests, and the other one sends responses.
// First, both send a handshake of 64 bytes and verify the other one before they read anything else:
//
//	 0 magic "STELARPC"     8 first version u16    10 last version u16
//	12 class u8 (0 bulk, 1 control)                13 reason u8 for rejecting (in the response; 0 accepted)
//	14 zero u16            16 cluster [16]         32 incarnation [16]
//	48 node i32            52 peer's node i32      56 zero u32      60 crc u32 of 0..59
//
// The cluster is zero on a node that does not belong to one yet. Such a node can only exchange calls whose handlers were
// registered with allowUnjoined. Messages follow the handshake:
//
//	 0 length u32 of the whole message             4 crc u32 of 8..23 and the head
//	 8 kind u8    9 shard u8    10 flags u8 (1 response, 2 error: the head is its text)   11 call kind u8
//	12 count u32: number of entries, or for calls the remaining time in milliseconds
//	16 id u64: the same in request and response
//	24 head, then entries for some kinds
//
//	kind          head of the request                       head of the response
//	1 append      term, previous index, previous term,      term, last index u64,
//	              commit index u64; then entries            flags u8 (1 success, 2 retry without a pause)
//	2 vote        term, last index, last term u64,          term u64, granted u8
//	              leadership transfer u8
//	3 pre-vote    term, last index, last term u64, zero u8  term u64, granted u8
//	4 timeout now empty                                     empty
//	5 call        request of the caller                     response of the handler
//	6 fetch       from, through index u64, max bytes u32    empty; then entries
//
// An entry is a header of 64 bytes and the payload. The payload of a command is an entry of log/record, exactly as it is
// stored:
//
//	 0 crc u32 of 4..63      4 magic u16           6 version u8     7 type u8 (raft.LogType)
//	 8 index u64            16 term u64           24 payload bytes u32
//	28 tail bytes u32       32 tail crc u32       36 padding u16   38 zero [26]
//
// The tail of a command begins with its record footer; for other types it is the whole payload. The payload is followed
// by the given number of zeros, so that entries with a payload of more than 32 KiB begin at a multiple of 512 bytes from
// the first entry of the message.
//
// # Guarantees
//
//   - Received payloads have passed both CRCs, and commands also record.CheckEntry.
//   - The messages of a shard to a node arrive in order. A connection that has lost a message is closed.
//   - Each request gets a response or an error within its timeout.
//   - Memory is limited: messages have at most 8 MiB, unless they contain a single larger entry, and the number of
//     concurrent requests per connection is fixed.
//   - Invalid input closes the connection and logs a warning.
//
// All exported methods are safe for concurrent use.
//
// This package is part of Stela's implementation, and its API may change in any release.
package transport
