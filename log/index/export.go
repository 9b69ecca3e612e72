package index

import (
	"bufio"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2"

	"github.com/stela-db/stela/log/record"
)

const (
	exportMagic    = "stela-index-1\n"
	maxKeyBytes    = 1 << 20
	maxValueBytes  = 64 << 20
	importRowBytes = 1 << 20 // size of the batches in which rows are committed
)

// Snapshot is a consistent view of the index.
type Snapshot struct {
	view *pebble.Snapshot
}

// Snapshot returns a view of the index as it is now. The caller must close it.
func (ix *Index) Snapshot() (*Snapshot, error) {
	if err := ix.flushMemtables(); err != nil {
		return nil, err
	}
	return &Snapshot{view: ix.db.NewSnapshot()}, nil
}

// Close releases the snapshot.
func (s *Snapshot) Close() error { return s.view.Close() }

// Export writes the rows of the shard that cannot be rebuilt from retained entries: applied, the state
// machine's rows, epochs, and the partitions that the shard owns.
//
//	"stela-index-1\n" { key length u32 | value length u32 | key | value } 0 u32 | crc-32c of all before u32
func (s *Snapshot) Export(shard record.Shard, w io.Writer) error {
	out := &checksumWriter{w: bufio.NewWriter(w)}
	out.write([]byte(exportMagic))
	row := func(key, value []byte) error {
		out.write(order.AppendUint32(order.AppendUint32(nil, uint32(len(key))), uint32(len(value))))
		out.write(key)
		out.write(value)
		return out.err
	}
	owned := map[record.Partition]bool{}
	ownedRow := func(key, value []byte) error {
		_, partition, err := parseOwnerKey(key)
		if err != nil {
			return err
		}
		owned[partition] = true
		return row(key, value)
	}
	epochRow := func(key, value []byte) error {
		if len(key) == epochKeyBytes && owned[record.Partition(order.Uint32(key[1:]))] {
			return row(key, value)
		}
		return nil
	}
	for _, part := range []struct {
		prefix []byte
		visit  func(key, value []byte) error
	}{
		{[]byte{kindApplied, byte(shard)}, row},
		{[]byte{kindState, byte(shard)}, row},
		{[]byte{kindOwner, byte(shard)}, ownedRow},
		{[]byte{kindEpoch}, epochRow}, // one pass over all, since there may be many partitions
	} {
		if err := scanReader(s.view, part.prefix, part.visit); err != nil {
			return fmt.Errorf("export shard %d: %w", shard, err)
		}
	}
	out.write(order.AppendUint32(nil, 0))
	out.write(order.AppendUint32(nil, out.crc))
	return errors.Join(out.err, out.w.Flush())
}

// checksumWriter computes the checksum of what it writes and keeps the first error.
type checksumWriter struct {
	w   *bufio.Writer
	crc uint32
	err error
}

func (c *checksumWriter) write(b []byte) {
	if c.err != nil {
		return
	}
	c.crc = record.Castagnoli(c.crc, b)
	_, c.err = c.w.Write(b)
}

// Import replaces all rows of the shard with an export. Invalid data is an error that wraps
// record.ErrCorrupt. After an error the shard may be partly filled; its Applied is 0 and the import
// must be repeated.
func (ix *Index) Import(shard record.Shard, r io.Reader) error {
	applied, err := ix.ImportState(shard, r)
	if err != nil {
		return err
	}
	last := ix.NewBatch()
	defer last.Close()
	last.SetApplied(shard, applied)
	return last.Commit()
}

// ImportState is Import for callers that add more rows afterwards. It returns the export's applied
// index and leaves the shard's at 0. Call SetApplied last: other shards may flush the index at any
// time, and 0 tells a restarted node to start over.
func (ix *Index) ImportState(shard record.Shard, r io.Reader) (record.Index, error) {
	in := &checksumReader{r: bufio.NewReader(r)}
	if string(in.next(len(exportMagic))) != exportMagic {
		return 0, errors.Join(fmt.Errorf("import shard %d: not an index export: %w", shard, record.ErrCorrupt), in.err)
	}
	drop := ix.NewBatch()
	defer drop.Close()
	drop.DropShard(shard)
	if err := drop.Commit(); err != nil {
		return 0, err
	}
	applied, err := ix.importRows(shard, in)
	if err != nil {
		return 0, fmt.Errorf("import shard %d: %w", shard, err)
	}
	return record.Index(order.Uint64(applied)), nil
}

// importRows commits all rows except the applied index, which it returns.
func (ix *Index) importRows(shard record.Shard, in *checksumReader) (applied []byte, err error) {
	batch := ix.NewBatch()
	defer func() { batch.Close() }()
	size := 0
	err = in.eachRow(func(key, value []byte) error {
		if err := ix.checkImportedRow(shard, key); err != nil {
			return err
		}
		if key[0] == kindApplied {
			applied = value
			return nil
		}
		batch.set(key, value)
		if size += len(key) + len(value); size > importRowBytes {
			if err := batch.Commit(); err != nil {
				return err
			}
			batch.Close()
			batch, size = ix.NewBatch(), 0
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if len(applied) != 8 {
		applied = make([]byte, 8)
	}
	return applied, batch.Commit()
}

// checkImportedRow checks that a row belongs to the shard and has a kind that Export writes.
func (ix *Index) checkImportedRow(shard record.Shard, key []byte) error {
	wrong := fmt.Errorf("row %.64x is not of shard %d: %w", key, shard, record.ErrCorrupt)
	if len(key) < 2 {
		return wrong
	}
	switch key[0] {
	case kindApplied, kindState:
		if key[1] != byte(shard) {
			return wrong
		}
	case kindOwner:
		owner, partition, err := parseOwnerKey(key)
		if err != nil || owner != shard {
			return wrong
		}
		ix.claimOwner(shard, partition)
	case kindEpoch:
		if len(key) != epochKeyBytes {
			return wrong
		}
	default:
		return wrong
	}
	return nil
}

// checksumReader computes the checksum of what it reads and keeps the first error.
type checksumReader struct {
	r   *bufio.Reader
	crc uint32
	err error
}

// next returns the next n bytes. After an error it returns zeros (at most 8).
func (c *checksumReader) next(n int) []byte {
	if c.err != nil {
		return make([]byte, min(n, 8))
	}
	// Grow with the data, so that an invalid length does not allocate memory.
	b := make([]byte, 0, min(n, 64<<10))
	for len(b) < n {
		step := min(n-len(b), 64<<10)
		at := len(b)
		b = append(b, make([]byte, step)...)
		if _, c.err = io.ReadFull(c.r, b[at:]); c.err != nil {
			return make([]byte, max(8, min(n, 8)))
		}
	}
	c.crc = record.Castagnoli(c.crc, b)
	return b
}

// eachRow visits the rows of an export, and then verifies its checksum.
func (c *checksumReader) eachRow(visit func(key, value []byte) error) error {
	for {
		keyBytes := order.Uint32(c.next(4))
		if keyBytes == 0 || c.err != nil {
			break
		}
		valueBytes := order.Uint32(c.next(4))
		if keyBytes > maxKeyBytes || valueBytes > maxValueBytes {
			return fmt.Errorf("row of %d and %d bytes: %w", keyBytes, valueBytes, record.ErrCorrupt)
		}
		key, value := c.next(int(keyBytes)), c.next(int(valueBytes))
		if c.err != nil {
			break
		}
		if err := visit(key, value); err != nil {
			return err
		}
	}
	want := c.crc
	if got := order.Uint32(c.next(4)); c.err == nil && got != want {
		return fmt.Errorf("crc %08x, computed %08x: %w", got, want, record.ErrCorrupt)
	}
	if c.err != nil {
		return errors.Join(record.ErrCorrupt, c.err)
	}
	return nil
}
