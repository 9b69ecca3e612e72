package layout

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
)

// A Rewrite replaces stored runs of a partition with other batches that have the same offsets, some
// of which may be missing. The leader's cleaner proposes it to compact a topic or to free a
// segment, and it is replicated like any other entry. So replicas stay equal, and a deleted key
// cannot return from a replica that cleaned later. A crash, a new node or a lost index needs no
// special rule either, because the log alone says what is stored.
//
// The only other commands in its entry carry the versions and append times of moved events.
type Rewrite struct {
	Partition    record.Partition
	First, Last  record.Offset // of the runs that are replaced
	Term         record.Term   // of the last of these runs
	MaxTimestamp int64         // of the last of these runs
}

const rewriteBytes = 36

// Append appends a kinds.CommandRewrite.
func (r *Rewrite) Append(dst []byte) []byte {
	var body [rewriteBytes]byte
	binary.LittleEndian.PutUint32(body[:], uint32(r.Partition))
	binary.LittleEndian.PutUint64(body[4:], uint64(r.First))
	binary.LittleEndian.PutUint64(body[12:], uint64(r.Last))
	binary.LittleEndian.PutUint64(body[20:], uint64(r.Term))
	binary.LittleEndian.PutUint64(body[28:], uint64(r.MaxTimestamp))
	return record.AppendCommand(dst, kinds.CommandRewrite, body[:])
}

// ParseRewrite decodes the body of a kinds.CommandRewrite.
func ParseRewrite(b []byte) (Rewrite, error) {
	if len(b) != rewriteBytes {
		return Rewrite{}, sizeError("rewrite command", len(b))
	}
	return Rewrite{
		Partition:    record.Partition(binary.LittleEndian.Uint32(b)),
		First:        record.Offset(binary.LittleEndian.Uint64(b[4:])),
		Last:         record.Offset(binary.LittleEndian.Uint64(b[12:])),
		Term:         record.Term(binary.LittleEndian.Uint64(b[20:])),
		MaxTimestamp: int64(binary.LittleEndian.Uint64(b[28:])),
	}, nil
}

// FindRewrite returns an entry's rewrite; false if its batches are new.
func FindRewrite(footer record.Footer) (Rewrite, bool) {
	for command := range footer.Commands() {
		if command.Kind == kinds.CommandRewrite {
			r, err := ParseRewrite(command.Body)
			return r, err == nil
		}
	}
	return Rewrite{}, false
}

// Run returns the run that replaces the others, given the entry that holds the rewrite.
func (r *Rewrite) Run(e *replication.Committed, footer record.Footer) (index.Run, error) {
	run := index.Run{
		Partition: r.Partition, First: r.First, Last: r.Last, Index: e.Index, Term: r.Term, Position: e.Position, MaxTimestamp: r.MaxTimestamp,
	}
	next := r.First
	for i := range footer.BatchCount() {
		row := footer.Batch(i)
		if row.Partition != r.Partition || row.BaseOffset < next || row.NextOffset() > r.Last+1 || row.Position != run.Bytes {
			return index.Run{}, fmt.Errorf("rewritten batch of partition %d at offset %d, wanted partition %d from %d to %d: %w",
				row.Partition, row.BaseOffset, r.Partition, next, r.Last, record.ErrCorrupt)
		}
		next = row.NextOffset()
		run.Bytes += row.Bytes
	}
	return run, nil
}

// ErrOutsideRuns rejects a rewrite that would stop every replica. The cleaner can build one if an
// earlier rewrite that had timed out joins runs while the cleaner reads them. Its next pass sees
// the new runs.
var ErrOutsideRuns = errors.New("rewritten batches are out of order or outside the runs that they replace")

// CheckBatches makes the check of Run before the entry is proposed.
func (r *Rewrite) CheckBatches(batches []byte) error {
	for next := r.First; len(batches) > 0; {
		batch, rest, err := record.NextBatch(batches)
		if err != nil {
			return err
		}
		if batch.BaseOffset() < next || batch.LastOffset() > r.Last {
			return fmt.Errorf("batch at offset %d, wanted %d to %d: %w", batch.BaseOffset(), next, r.Last, ErrOutsideRuns)
		}
		next, batches = batch.LastOffset()+1, rest
	}
	return nil
}

// AppendCompacted appends a kinds.CommandCompacted.
func AppendCompacted(dst []byte, partition record.Partition, c *cleaner.Compacted) []byte {
	body := appendCompactedState(binary.LittleEndian.AppendUint32(nil, uint32(partition)), c)
	return record.AppendCommand(dst, kinds.CommandCompacted, body)
}

// ParseCompacted decodes the body of a kinds.CommandCompacted.
func ParseCompacted(b []byte) (record.Partition, cleaner.Compacted, error) {
	if len(b) < 4 {
		return 0, cleaner.Compacted{}, sizeError("compacted command", len(b))
	}
	c, err := parseCompactedState(b[4:])
	return record.Partition(binary.LittleEndian.Uint32(b)), c, err
}

func appendCompactedState(dst []byte, c *cleaner.Compacted) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, uint64(c.Through))
	for _, mark := range c.Tombstones {
		dst = binary.LittleEndian.AppendUint64(dst, uint64(mark.Before))
		dst = binary.LittleEndian.AppendUint64(dst, uint64(mark.At))
	}
	return dst
}

func parseCompactedState(b []byte) (cleaner.Compacted, error) {
	if len(b) < 8 || len(b)%16 != 8 {
		return cleaner.Compacted{}, fmt.Errorf("compacted state of %d bytes: %w", len(b), record.ErrCorrupt)
	}
	c := cleaner.Compacted{Through: record.Offset(binary.LittleEndian.Uint64(b))}
	for b = b[8:]; len(b) > 0; b = b[16:] {
		c.Tombstones = append(c.Tombstones, cleaner.TombstoneMark{
			Before: record.Offset(binary.LittleEndian.Uint64(b)), At: int64(binary.LittleEndian.Uint64(b[8:])),
		})
	}
	return c, nil
}
