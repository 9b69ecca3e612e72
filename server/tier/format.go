package tier

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// An object has the batches of all its blocks, then the commands of all its blocks, then a directory
// with one little-endian blockEntry for each block. Only the slice's row says where the directory begins.

const (
	// blockBytes bounds the runs that share a block, which a reader of one event downloads whole.
	blockBytes      = 32 << 10
	blockEntryBytes = 32

	recordsSuffix = ".records"
	eventsSuffix  = ".events"
)

// ErrDamaged is wrapped by the error for an object that differs from its row. It is not
// record.ErrCorrupt, which would make a node give up its own data.
var ErrDamaged = errors.New("the slice is damaged")

// Key returns the key of a slice's object.
func Key(shard record.Shard, s *layout.Slice) string {
	suffix := recordsSuffix
	if s.HasEvents {
		suffix = eventsSuffix
	}
	return fmt.Sprintf("%s%020d-%016x%s", partitionDir(shard, s.Partition), s.First, s.Nonce, suffix)
}

func shardDir(shard record.Shard) string { return fmt.Sprintf("shard-%03d/", shard) }

func partitionDir(shard record.Shard, partition record.Partition) string {
	return fmt.Sprintf("%s%d/", shardDir(shard), partition)
}

// An extent is a checksummed part of an object.
type extent struct{ start, bytes, checksum uint32 }

func (e extent) end() uint32 { return e.start + e.bytes }

// in returns the extent's bytes, given those of the object from base on.
func (e extent) in(data []byte, base uint32) []byte {
	return data[e.start-base : e.end()-base : e.end()-base]
}

func checkExtents(data []byte, base uint32, extents []extent) error {
	for _, e := range extents {
		if int(e.end()-base) > len(data) || record.Castagnoli(0, e.in(data, base)) != e.checksum {
			return fmt.Errorf("%w at byte %d", ErrDamaged, e.start)
		}
	}
	return nil
}

func directoryExtent(s *layout.Slice) extent {
	return extent{s.Bytes - s.Blocks*blockEntryBytes, s.Blocks * blockEntryBytes, s.Checksum}
}

type blockEntry struct {
	Last                          record.Offset
	MaxTimestamp                  int64
	BatchBytes, BatchChecksum     uint32
	CommandBytes, CommandChecksum uint32
}

// A directory has one element for each block in each of its slices.
type directory struct {
	lasts             []record.Offset
	maxTimestamps     []int64
	batches, commands []extent
}

// parseDirectory decodes bytes whose checksum was verified.
func parseDirectory(s *layout.Slice, b []byte) *directory {
	entries := make([]blockEntry, s.Blocks)
	_, _ = binary.Decode(b, binary.LittleEndian, entries) // The size of b follows from s.Blocks.
	d, batches, commands := &directory{}, extent{}, extent{start: s.BatchBytes}
	for _, e := range entries {
		batches, commands = extent{batches.end(), e.BatchBytes, e.BatchChecksum}, extent{commands.end(), e.CommandBytes, e.CommandChecksum}
		d.lasts, d.maxTimestamps = append(d.lasts, e.Last), append(d.maxTimestamps, e.MaxTimestamp)
		d.batches, d.commands = append(d.batches, batches), append(d.commands, commands)
	}
	return d
}

// find returns the block that has an offset of the slice.
func (d *directory) find(offset record.Offset) int {
	i, _ := slices.BinarySearch(d.lasts, offset)
	return min(i, len(d.lasts)-1)
}

// Check verifies every byte of a slice's object.
func Check(s *layout.Slice, object []byte) error {
	_, err := checkFrom(s, object, 0)
	return err
}

// checkFrom verifies the end of an object, from its start or from its commands on.
func checkFrom(s *layout.Slice, data []byte, base uint32) (*directory, error) {
	if len(data) != int(s.Bytes-base) {
		return nil, fmt.Errorf("%w: it has %d bytes instead of %d", ErrDamaged, int(base)+len(data), s.Bytes)
	}
	at := directoryExtent(s)
	if err := checkExtents(data, base, []extent{at}); err != nil {
		return nil, err
	}
	d := parseDirectory(s, at.in(data, base))
	if base > 0 {
		return d, checkExtents(data, base, d.commands)
	}
	return d, checkExtents(data, base, slices.Concat(d.batches, d.commands))
}

// ReadCommands downloads the versions, tags and append times of a slice's events.
func ReadCommands(ctx context.Context, store blob.Store, shard record.Shard, s *layout.Slice) (record.Footer, error) {
	data := make([]byte, s.Bytes-s.BatchBytes)
	if err := store.GetRange(ctx, Key(shard, s), int64(s.BatchBytes), data); err != nil {
		return record.Footer{}, err
	}
	if _, err := checkFrom(s, data, s.BatchBytes); err != nil {
		return record.Footer{}, fmt.Errorf("%s: %w", Key(shard, s), err)
	}
	return asFooter(data[:directoryExtent(s).start-s.BatchBytes])
}

func asFooter(commands []byte) (record.Footer, error) {
	return record.ParseFooter(record.AppendFooter(nil, nil, commands, 0))
}

// A builder makes the object of a slice.
type builder struct {
	slice            layout.Slice
	object, commands []byte
	blocks           []blockEntry
}

// add appends batches that end at an offset. Unless epoch is 0, they get that leader epoch, since
// rewritten batches are stored with a later one than consumers may see.
func (b *builder) add(last record.Offset, maxTimestamp int64, epoch int32, batches, commands []byte) error {
	b.object, b.commands = append(b.object, batches...), append(b.commands, commands...)
	batches = b.object[len(b.object)-len(batches):]
	for rest := batches; len(rest) > 0; {
		batch, after, err := record.NextBatch(rest)
		if err != nil {
			return err
		}
		if rest = after; epoch != 0 {
			batch.Stamp(batch.BaseOffset(), epoch)
		}
		if !batch.IsControl() && batch.RecordCount() > 0 {
			b.slice.EndsUndated = batch.MaxTimestamp() < 0
		}
	}
	if n := len(b.blocks); n == 0 || int(b.blocks[n-1].BatchBytes)+len(batches) > blockBytes {
		b.blocks = append(b.blocks, blockEntry{})
	}
	e := &b.blocks[len(b.blocks)-1]
	e.Last, e.MaxTimestamp, b.slice.Last, b.slice.MaxTimestamp = last, maxTimestamp, last, maxTimestamp
	e.BatchBytes, e.BatchChecksum = e.BatchBytes+uint32(len(batches)), record.Castagnoli(e.BatchChecksum, batches)
	e.CommandBytes, e.CommandChecksum = e.CommandBytes+uint32(len(commands)), record.Castagnoli(e.CommandChecksum, commands)
	return nil
}

// finish completes the object and the slice.
func (b *builder) finish() {
	s := &b.slice
	s.BatchBytes, s.Blocks = uint32(len(b.object)), uint32(len(b.blocks))
	b.object, _ = binary.Append(append(b.object, b.commands...), binary.LittleEndian, b.blocks) // All fields have a fixed size.
	s.Bytes = uint32(len(b.object))
	s.Checksum = record.Castagnoli(0, directoryExtent(s).in(b.object, 0))
}
