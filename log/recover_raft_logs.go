package log

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

// rebuildWindows restores the Raft logs as of the start of the newest segment, without entries that were
// compacted or truncated since. It only reads older segments that hold such entries.
func (r *recovery) rebuildWindows(newest *segmentState, rows []segment.ShardState) error {
	for i := range rows {
		r.shard(rows[i].Shard).applied = rows[i].Applied
	}
	if err := r.replayOlder(newest, rows, false); err != nil {
		return err
	}
	for i := range rows {
		row := &rows[i]
		w := &r.shard(row.Shard).window
		if row.First == 0 {
			w.dropThrough(w.last())
		} else {
			w.dropThrough(row.First - 1)
			w.truncate(row.Last + 1) // segments that only supersede later entries were not read
		}
		if w.firstIndex() == row.First && w.last() == row.Last {
			continue
		}
		if !r.log.config.AcceptLoss {
			return &CorruptError{
				File:     r.path(newest.number),
				Expected: fmt.Sprintf("entries %d to %d of shard %d in the previous segments", row.First, row.Last, row.Shard),
				Actual:   fmt.Sprintf("%d to %d", w.firstIndex(), w.last()),
			}
		}
		if err := r.rebuildSuffix(newest, *row); err != nil {
			return err
		}
	}
	return nil
}

// rebuildSuffix makes a Raft log of the entries after the last removed one. Only compacted entries are removed, so a gap means
// that the marker of a compaction was lost.
func (r *recovery) rebuildSuffix(newest *segmentState, row segment.ShardState) error {
	w := &r.shard(row.Shard).window
	w.dropThrough(w.last())
	if err := r.replayOlder(newest, []segment.ShardState{row}, true); err != nil {
		return err
	}
	if w.truncate(row.Last + 1); w.last() != row.Last {
		w.dropThrough(w.last())
	}
	r.mustRoll = true // the next header says where the Raft log begins now
	return nil
}

// replayOlder applies the segments before the newest one that hold entries of the Raft logs in rows.
func (r *recovery) replayOlder(newest *segmentState, rows []segment.ShardState, suffix bool) error {
	for _, p := range r.parts {
		if p.unreadable || p == newest || !slices.ContainsFunc(rows, func(row segment.ShardState) bool {
			indexes := p.indexes[row.Shard]
			return row.First != 0 && indexes.Overlaps(row.First, row.Last)
		}) {
			continue
		}
		if err := r.replaySealed(p, rows, suffix); err != nil {
			return err
		}
	}
	return nil
}

// replaySealed applies the headers of a sealed segment. With suffix, a Raft log begins again after each gap.
func (r *recovery) replaySealed(p *segmentState, rows []segment.ShardState, suffix bool) error {
	h, err := r.log.readers.acquire(p.number)
	if err != nil {
		return err
	}
	defer r.log.readers.release(h)
	firsts := map[record.Shard]record.Index{}
	for i := range rows {
		firsts[rows[i].Shard] = rows[i].First
	}
	_, from := segment.SplitPosition(p.start)
	_, to := segment.SplitPosition(p.end)
	for c := segment.NewCursor(h.File, from, to); ; {
		header, err := c.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if first := firsts[header.Shard]; first == 0 || header.Index < first && !header.IsMarker() {
			continue
		}
		f := r.shard(header.Shard)
		// The entries of a Raft log are consecutive. If the previous entry is missing, this one was superseded
		// later, like those in between, whose segment was removed or need not be read.
		if i := header.Index; !header.IsMarker() && !header.IsBackfill() && f.window.count > 0 && i != f.window.last()+1 {
			switch {
			case i <= f.window.last():
				f.window.truncate(i)
			case suffix:
				f.window.dropThrough(f.window.last())
			default:
				continue
			}
		}
		f.apply(&header)
	}
}
