package log

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/fsync"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

// rewriteBytes is the write size of rewriteRange.
const rewriteBytes = 1 << 20

// recovery determines from the files which segments hold data, where valid data ends, and each shard's Raft log.
// DESIGN.md describes the steps.
type recovery struct {
	log            *Log
	numbers        []int64 // of the files, ascending
	segmentHeaders map[int64]segment.FileHeader
	badHeads       map[int64]error // files without a valid header
	foreign        *ForeignError   // the first segment of another incarnation, or nil

	parts   []*segmentState
	windows map[record.Shard]*recoveredShard

	end          record.Position // of valid data
	mustRoll     bool            // the newest segment must not be continued
	number       int64           // of the newest segment that may contain data
	knownDurable record.Position
	file         vfs.File // the newest segment if it is continued
}

// ForeignError reports a segment of another incarnation: it was written by another node, or by this one before it
// rejoined its cluster.
type ForeignError struct {
	File          string
	Found, Wanted [16]byte // incarnations
	Mixed         bool     // the directory contains segments of several incarnations
}

// Error implements error.
func (e *ForeignError) Error() string {
	advice := "the directory holds the log of another node, or of this one before its other directories were replaced: " +
		"mount or restore the right directory, or move its files away so that the node gets its data from the others"
	if e.Mixed {
		advice = "the directory also holds a file of another node: move it away"
	}
	return fmt.Sprintf("segment %s belongs to disk %x, this node's is %x; nothing was changed: %s", e.File, e.Found, e.Wanted, advice)
}

// recoveredShard is the recovered state of a shard.
type recoveredShard struct {
	window      entryWindow
	applied     record.Index
	indexes     segment.IndexRange // in the newest segment
	truncations []truncation       // in the newest segment
}

// truncation supersedes the entries from index on that precede position.
type truncation struct {
	position record.Position
	index    record.Index
}

// superseded reports whether a later truncation in the newest segment supersedes the entry.
func (r *recoveredShard) superseded(h *segment.Header) bool {
	return !h.IsMarker() && slices.ContainsFunc(r.truncations, func(c truncation) bool { return h.Index >= c.index && h.Position < c.position })
}

func (r *recovery) shard(number record.Shard) *recoveredShard {
	f := r.windows[number]
	if f == nil {
		f = &recoveredShard{}
		r.windows[number] = f
	}
	return f
}

func (r *recovery) run() error {
	if err := r.list(); err != nil {
		return err
	}
	if err := r.checkChain(); err != nil {
		return err
	}
	if len(r.segmentHeaders) == 0 {
		r.mustRoll = true
		return r.checkUnusedFiles(0)
	}
	newest := r.parts[len(r.parts)-1]
	rows := r.segmentHeaders[newest.number].Shards
	if err := r.findEnd(newest, rows); err != nil {
		return err
	}
	if err := r.rebuildWindows(newest, rows); err != nil {
		return err
	}
	if err := r.replay(newest); err != nil {
		return err
	}
	if err := r.checkUnusedFiles(newest.number); err != nil {
		return err
	}
	return r.syncRecovered(newest)
}

func (r *recovery) path(number int64) string {
	return r.log.config.FS.PathJoin(r.log.config.Dir, segment.Name(number))
}

// list lists the segments, reads their headers, and completes interrupted removals.
func (r *recovery) list() error {
	fs, dir := r.log.config.FS, r.log.config.Dir
	names, err := fs.List(dir)
	if err != nil {
		return fmt.Errorf("list directory %s: %w", dir, err)
	}
	r.badHeads = map[int64]error{}
	for _, name := range names {
		if err := r.log.removeLeftover(name); err != nil {
			return err
		}
		if number, ok := segment.ParseName(name); ok && !r.log.isLeftover(name) {
			r.numbers = append(r.numbers, number)
		}
	}
	slices.Sort(r.numbers)
	for _, number := range r.numbers {
		if err := r.readHead(number); err != nil {
			return err
		}
	}
	if r.foreign != nil {
		r.foreign.Mixed = r.foreign.Mixed || len(r.segmentHeaders) > 0
		return r.foreign
	}
	return nil
}

// open opens a segment without kernel read-ahead, so that unused preallocated blocks are not read.
func (r *recovery) open(number int64) (file segment.File, size int64, done io.Closer, err error) {
	path := r.path(number)
	f, err := r.log.config.FS.Open(path, vfs.RandomReadsOption)
	if err != nil {
		return file, 0, nil, fmt.Errorf("open segment %s: %w", path, err)
	}
	info, err := f.Stat()
	if err != nil {
		return file, 0, nil, errors.Join(fmt.Errorf("stat segment %s: %w", path, err), f.Close())
	}
	file = r.log.readers.describe(f, path, number)
	return file, min(info.Size(), segment.MaxBytes), f, nil
}

func (r *recovery) readHead(number int64) error {
	file, size, done, err := r.open(number)
	if err != nil {
		return err
	}
	header, err := file.ReadSegmentHeader(size)
	if closeErr := done.Close(); closeErr != nil {
		return fmt.Errorf("close segment %s: %w", file.Path, closeErr)
	}
	var corrupt *CorruptError
	switch {
	case errors.As(err, &corrupt):
		r.badHeads[number] = err
	case err != nil:
		return fmt.Errorf("read segment %s: %w", r.path(number), err)
	case header.Incarnation != r.log.config.Incarnation:
		if r.foreign == nil {
			r.foreign = &ForeignError{File: r.path(number), Found: header.Incarnation, Wanted: r.log.config.Incarnation}
		}
		r.foreign.Mixed = r.foreign.Mixed || header.Incarnation != r.foreign.Found
	default:
		r.segmentHeaders[number] = header
	}
	return nil
}

// checkChain checks that no segment is missing: all numbers must exist or be recorded as removed, and each header
// names the end of the previous segment's data. It fills in parts.
func (r *recovery) checkChain() error {
	expected := int64(1)
	for _, number := range r.numbers {
		for ; expected < number; expected++ {
			if !r.log.removed.contains(expected, expected) {
				return &CorruptError{File: r.path(expected), Expected: "a segment file", Actual: "none"}
			}
		}
		expected = number + 1
	}
	for _, v := range r.log.removed.intervals {
		if v.through >= expected {
			return &CorruptError{File: r.path(v.through + 1), Expected: "a segment file", Actual: "none"}
		}
	}
	links, err := r.log.removed.segmentHeaders()
	if err != nil {
		return err
	}
	for _, header := range r.segmentHeaders {
		links = append(links, header)
	}
	ends := map[int64]segment.FileHeader{}
	for _, header := range links {
		if header.PreviousEnd == 0 {
			continue
		}
		previous, _ := segment.SplitPosition(header.PreviousEnd)
		if _, ok := r.segmentHeaders[previous]; !ok && !r.log.removed.contains(previous, previous) {
			return r.badHeads[previous]
		}
		ends[previous] = header
	}
	newest := int64(0)
	for number := range r.segmentHeaders {
		newest = max(newest, number)
	}
	for _, number := range r.numbers {
		r.addPart(number, newest, ends)
	}
	return nil
}

func (r *recovery) addPart(number, newest int64, ends map[int64]segment.FileHeader) {
	header, valid := r.segmentHeaders[number]
	if !valid {
		if number < newest {
			r.parts = append(r.parts, &segmentState{number: number, unreadable: true, start: segment.PositionAt(number, 0), end: segment.PositionAt(number, 0)})
		}
		return
	}
	p := &segmentState{number: number, start: header.Start, created: header.CreatedAt}
	if next, sealed := ends[number]; sealed {
		p.seal(next.PreviousEnd, next.Shards)
	} else if number != newest {
		p.unreadable, p.end = true, p.start
	}
	r.parts = append(r.parts, p)
}

// apply applies a record to the Raft log.
func (r *recoveredShard) apply(h *segment.Header) {
	r.applied = max(r.applied, h.Applied)
	switch {
	case h.Kind == segment.KindTruncate:
		r.window.truncate(h.Index)
	case h.Kind == segment.KindCompact:
		r.window.dropThrough(h.Index - 1)
	case !h.IsMarker() && !h.IsBackfill():
		r.window.push(h.Index, entryMeta{
			position: h.Position, term: h.Term, payloadBytes: h.PayloadBytes,
			tailBytes: h.TailBytes, tailCRC: h.TailCRC, kind: h.Kind,
		})
	}
}

// findEnd finds the end of valid data in the newest segment, and removes entries that were compacted or truncated
// in it from rows, since older segments may no longer hold them.
func (r *recovery) findEnd(p *segmentState, rows []segment.ShardState) error {
	file, size, done, err := r.open(p.number)
	if err != nil {
		return err
	}
	defer func() { _ = done.Close() }() // read-only
	_, from := segment.SplitPosition(p.start)
	found, err := segment.Recover(file, from, size, func(header *segment.Header, _ segment.SupersededRange) error {
		if header.Kind == segment.KindTruncate {
			f := r.shard(header.Shard)
			f.truncations = append(f.truncations, truncation{position: header.Position, index: header.Index})
		}
		for i := range rows {
			if rows[i].Shard == header.Shard {
				shrinkRow(&rows[i], header)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	r.number, r.mustRoll = p.number, found.Dirty
	r.end = segment.PositionAt(p.number, max(found.End, from))
	r.knownDurable = max(found.Durable, p.start)
	if found.Dirty {
		r.log.config.Logger.Warn("log ends in a torn record, as after a crash: starting a new segment",
			"file", file.Path, "valid_bytes", found.End)
	}
	return nil
}

// shrinkRow applies a marker to the bounds of a Raft log.
func shrinkRow(row *segment.ShardState, h *segment.Header) {
	switch {
	case row.First == 0:
	case h.Kind == segment.KindCompact:
		row.First = max(row.First, h.Index)
	case h.Kind == segment.KindTruncate:
		row.Last = min(row.Last, h.Index-1)
	}
	if row.First > row.Last {
		row.First, row.Last = 0, 0
	}
}

// replay applies the records of the newest segment to the Raft logs.
func (r *recovery) replay(p *segmentState) error {
	h, err := r.log.readers.acquire(p.number)
	if err != nil {
		return err
	}
	defer r.log.readers.release(h)
	_, from := segment.SplitPosition(p.start)
	_, to := segment.SplitPosition(r.end)
	for c := segment.NewCursor(h.File, from, to); ; {
		offset := c.Offset()
		header, err := c.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if header.Kind == segment.KindDurableMarker {
			continue
		}
		f := r.shard(header.Shard)
		var superseded segment.SupersededRange
		if header.IsMarker() {
			if superseded, err = h.ReadSuperseded(&header); err != nil {
				return err
			}
		}
		f.indexes.Add(&header, superseded)
		if f.superseded(&header) {
			continue
		}
		if last := f.window.last(); !header.IsMarker() && !header.IsBackfill() && last != 0 && header.Index != last+1 {
			return &CorruptError{
				File: h.Path, Offset: offset,
				Expected: fmt.Sprintf("entry %d of shard %d", last+1, header.Shard), Actual: fmt.Sprintf("entry %d", header.Index),
			}
		}
		f.apply(&header)
	}
}

// checkUnusedFiles checks the files after the newest segment. Those that contain only zeros were preallocated and
// will be used; others were being written when the process ended.
func (r *recovery) checkUnusedFiles(newest int64) error {
	for _, number := range r.numbers {
		if number <= newest {
			continue
		}
		file, size, done, err := r.open(number)
		if err != nil {
			return err
		}
		dirty, proof, err := segment.FindDurabilityProof(file, 0, size, r.end)
		_ = done.Close() // read-only
		switch {
		case err != nil:
			return fmt.Errorf("read segment %s: %w", file.Path, err)
		case proof != nil:
			return r.badHeads[number]
		case dirty:
			r.number, r.mustRoll = number, true
		}
	}
	// The next start would delete a new segment with the number of a removed one.
	if n := len(r.log.removed.intervals); n > 0 && r.log.removed.intervals[n-1].through > r.number {
		r.number, r.mustRoll = r.log.removed.intervals[n-1].through, true
	}
	for _, number := range r.numbers {
		if number > newest && number <= r.number {
			r.parts = append(r.parts, &segmentState{number: number, unreadable: true, start: segment.PositionAt(number, 0), end: segment.PositionAt(number, 0)})
		}
	}
	return nil
}

// syncRecovered makes the recovered data durable, since a killed process may have left it only in the page cache.
// It opens the newest segment for writing if it can be continued.
func (r *recovery) syncRecovered(newest *segmentState) error {
	path := r.path(newest.number)
	file, err := r.log.config.FS.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return fmt.Errorf("open segment %s: %w", path, err)
	}
	_, from := segment.SplitPosition(r.knownDurable)
	if r.knownDurable <= newest.start { // the header was written with the first records
		from = 0 // the head was written with the first records
	}
	_, to := segment.SplitPosition(r.end)
	if err := rewriteRange(file, from, to); err != nil {
		return errors.Join(fmt.Errorf("rewrite segment %s: %w", path, err), file.Close())
	}
	if err := file.SyncData(); err != nil {
		return errors.Join(fmt.Errorf("sync segment %s: %w", path, err), file.Close())
	}
	if err := fsync.Dir(r.log.config.FS, r.log.config.Dir); err != nil {
		return errors.Join(err, file.Close())
	}
	if !r.mustRoll {
		r.file = file
		return nil
	}
	return file.Close()
}

// rewriteRange rewrites the bytes in [from, to) unchanged. After a failed sync the page cache may consider them
// clean, so that the next sync would succeed without writing them.
func rewriteRange(file vfs.File, from, to int64) error {
	b := make([]byte, min(rewriteBytes, to-from))
	for from < to {
		n, err := readAt(file, b[:min(int64(len(b)), to-from)], from)
		if err != nil || n == 0 {
			return err
		}
		if _, err := file.WriteAt(b[:n], from); err != nil {
			return err
		}
		from += int64(n)
	}
	return nil
}
