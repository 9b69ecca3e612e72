// Package rows encodes the state of server/internal/cluster/meta and server/internal/coordination/group: values that consist of numbers
// and strings, and snapshots, which consist of rows.
//
// A number is a signed or unsigned varint as in encoding/binary; a string or a list is prefixed with its length as
// an unsigned varint. A snapshot is a sequence of rows and a zero:
//
//	+-----------+-------------+-----+-------+-- … --+---+
//	| key bytes | value bytes | key | value |       | 0 |
//	| varint    | varint      |     |       |       |   |
//	+-----------+-------------+-----+-------+-- … --+---+
//
// The package does not know what the rows mean. A Decoder never allocates more than the size of its input and never panics: it keeps
// the first error, which wraps record.ErrCorrupt, and returns zeros after it. It must not be used by several goroutines at the same time.
package rows
