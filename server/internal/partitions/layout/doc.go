// Package layout encodes and decodes the commands and index rows that describe the partitions of a
// data shard. The state machine in server/internal/partitions/broker writes them, and server/internal/partitions/snapshots reads them back.
// Package internal/kinds lists their kinds and their bytes.
//
// Everything here is on disk and in snapshots, so a change needs a feature level. Malformed input
// gives an error that wraps record.ErrCorrupt.
package layout
