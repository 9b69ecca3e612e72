// Package snapshots writes the snapshot of a data shard, and rebuilds the shard's part of the index
// from a snapshot and the retained log entries before it.
//
// A snapshot holds only the rows that entries cannot reproduce: partitions, epochs, producers,
// groups, transactions and the last stamp. Runs, versions, tags and segment sums refer to this
// node's log, so a restore rebuilds them. It fails with record.ErrCorrupt if the entries lack
// records that the snapshot knows about.
//
// The package works on the index alone. The caller must not apply entries to the shard meanwhile.
package snapshots

import (
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// snapshotFormat is the first byte of a snapshot. An export of index.Snapshot follows it.
const snapshotFormat = 1

// Entries calls visit for each retained entry, in order, and stops at the first error.
type Entries = func(visit func(replication.Committed) error) error

// A Shard is one data shard's part of the index.
type Shard struct {
	ID    record.Shard
	Index *index.Index
	// AcceptLoss makes Restore succeed although records are missing. It is for a recovery, which
	// determines the loss afterwards.
	AcceptLoss bool
	// Commands returns the commands of a slice with events. Restore calls it from several goroutines.
	Commands func(*layout.Slice) (record.Footer, error)
}

// Snapshot captures the shard's current state. The caller may write it from another goroutine, and
// must release it.
func (s Shard) Snapshot(logger *slog.Logger) (write func(io.Writer) error, release func(), err error) {
	view, err := s.Index.Snapshot()
	if err != nil {
		return nil, nil, err
	}
	write = func(w io.Writer) error {
		if err := s.Index.Flush(); err != nil {
			return fmt.Errorf("flush index: %w", err)
		}
		if _, err := w.Write([]byte{snapshotFormat}); err != nil {
			return err
		}
		return view.Export(s.ID, w)
	}
	release = func() {
		if err := view.Close(); err != nil {
			logger.Warn("close index snapshot", "shard", s.ID, "error", err)
		}
	}
	return write, release, nil
}

// Restore replaces the shard's state with a snapshot that was taken at the given entry. It stores
// the applied index last, so a node that crashes during a restore starts it again.
//
// Restore calls invalidate once it may have changed the index, even if it then fails, so that the
// caller can drop what it has cached.
func (s Shard) Restore(state io.Reader, at record.Index, entries Entries, invalidate func()) error {
	var format [1]byte
	if _, err := io.ReadFull(state, format[:]); err != nil {
		return fmt.Errorf("read snapshot: %w", err)
	}
	if format[0] != snapshotFormat {
		return fmt.Errorf("snapshot of format %d, this release reads %d", format[0], snapshotFormat)
	}
	err := s.importState(state)
	invalidate()
	if err != nil {
		return fmt.Errorf("import snapshot: %w", err)
	}
	r := restorer{Shard: s, partitions: map[record.Partition]*restoredPartition{}, segments: map[int64]*restoredSegment{}}
	if err := r.run(entries); err != nil {
		return fmt.Errorf("rebuild index: %w", err)
	}
	batch := s.Index.NewBatch()
	defer batch.Close()
	batch.SetApplied(s.ID, at)
	if err := batch.Commit(); err != nil {
		return fmt.Errorf("write index: %w", err)
	}
	return nil
}

// importState imports the snapshot's rows except those about segments, which describe the log of
// the node that wrote the snapshot.
func (s Shard) importState(state io.Reader) error {
	if _, err := s.Index.ImportState(s.ID, state); err != nil {
		return err
	}
	rows, scanError := s.Index.Scan(s.ID, []byte{kinds.RowSegment})
	batch := s.Index.NewBatch()
	defer batch.Close()
	for key := range rows {
		batch.Delete(s.ID, key)
	}
	return errors.Join(batch.Commit(), scanError())
}

// eachApplied calls visit for the entries that the state machine applied. It leaves out Raft's own
// entries and those that all replicas skipped.
func (s Shard) eachApplied(entries Entries, visit func(*replication.Committed, record.Footer) error) error {
	return entries(func(e replication.Committed) error {
		if e.Tail == nil {
			return nil
		}
		footer, err := record.ParseFooter(e.Tail)
		if err != nil {
			return fmt.Errorf("entry %d: %w", e.Index, err)
		}
		_, skipped, err := s.Index.Get(s.ID, layout.SkippedKey(e.Index))
		if err != nil || skipped || footer.Term != e.Term {
			return err
		}
		return visit(&e, footer)
	})
}
