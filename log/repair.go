package log

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/fsync"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

const (
	// maxConcurrentRepairs limits the entries that are fetched from other nodes at the same time, and so their
	// memory.
	maxConcurrentRepairs = 4
	// repairTimeout limits how long a reader waits for other nodes.
	repairTimeout = 2 * time.Second
	// repairRetryInterval is the interval between requests.
	repairRetryInterval = 50 * time.Millisecond
	// maxReportedDamage limits how many damaged positions are remembered.
	maxReportedDamage = 10_000
)

// A RepairSource fetches copies of damaged data from other nodes. The repairer checks them. An error that wraps
// ErrNotFound means that all nodes have discarded the data.
type RepairSource interface {
	// Batch returns the batch described by row. It is identified by partition and offset, since other nodes may
	// store it in a different entry.
	Batch(ctx context.Context, shard record.Shard, row *record.BatchInfo) ([]byte, error)
	// Entry returns a committed entry. The caller releases its frame, if any.
	Entry(ctx context.Context, shard record.Shard, i record.Index) (Entry, error)
}

// repairer serves reads of damaged records from other nodes and repairs them on disk. See "Damage" in DESIGN.md.
type repairer struct {
	log       *Log
	source    atomic.Pointer[RepairSource]
	ctx       context.Context // cancelled by close
	cancel    context.CancelFunc
	slots     chan struct{} // limits requests to other nodes
	writeLock chan struct{} // held while writing to a segment
	running   sync.WaitGroup

	mu               sync.Mutex // guards the fields below
	closed           bool
	inFlight         map[record.Position]*pendingRepair
	knownDamage      map[record.Position]bool // counted and not repaired yet
	started          bool                     // the log's writer has started
	foundBeforeStart []record.Position        // reported to onHeaderCorrected before start
}

// A pendingRepair is a record that is being restored and then written.
type pendingRepair struct {
	done    chan struct{} // closed when record or err is set
	written chan struct{} // closed after the write was attempted
	waiting int           // number of readers that need a reference to the frame
	record  *repairedRecord
	err     error
	failure error // of the write
}

// A repairedRecord is the restored content of a record.
type repairedRecord struct {
	frame        *frame.Frame
	headerRoom   int    // size of the prefix for the header
	payload      []byte // without padding
	sameSize     bool   // it fits exactly in the damaged record's place
	imported     bool   // its footer is another node's
	replacements int64  // Log.replacements before it was read
}

// bytes returns header, payload and padding.
func (r *repairedRecord) bytes() []byte { return r.frame.BytesWithPrefix(r.headerRoom) }

func newRepairer(l *Log) *repairer {
	rp := &repairer{
		log: l, slots: make(chan struct{}, maxConcurrentRepairs), writeLock: make(chan struct{}, 1),
		inFlight: map[record.Position]*pendingRepair{}, knownDamage: map[record.Position]bool{},
	}
	rp.ctx, rp.cancel = context.WithCancel(context.Background())
	return rp
}

// SetRepairSource sets the source of copies. Without it, only damage that checksums can correct is repaired.
func (l *Log) SetRepairSource(source RepairSource) { l.repairer.source.Store(&source) }

// IsDamage reports whether an error means that stored data is damaged or unreadable.
func IsDamage(err error) bool {
	_, corrupt := errors.AsType[*CorruptError](err)
	return corrupt || errors.Is(err, syscall.EIO)
}

// readRepaired is called after a read failed with cause. If the record is damaged, it returns the restored
// payload and its frame, which the caller releases, and repairs the disk in the background. info.Term is 0 if it
// is unknown.
func (rp *repairer) readRepaired(s *Shard, info EntryInfo, cause error) ([]byte, *frame.Frame, error) {
	if !IsDamage(cause) {
		return nil, nil, cause
	}
	pending := rp.repairRecord(s, info, cause, false)
	if pending.err != nil {
		return nil, nil, pending.err
	}
	return pending.record.payload, pending.record.frame, nil
}

// repair repairs a damaged record on disk and waits for the result.
func (rp *repairer) repair(s *Shard, info EntryInfo, cause error) error {
	for {
		pending := rp.repairRecord(s, info, cause, true)
		if pending.err != nil {
			return pending.err
		}
		pending.record.frame.Release()
		select {
		case <-pending.written:
		case <-rp.ctx.Done():
			return ErrClosed
		}
		if !errors.Is(pending.failure, errBusy) && !errors.Is(pending.failure, errReplaced) { // A reader's repair does not wait for the disk.
			return pending.failure
		}
	}
}

// repairRecord restores a record, or waits for another goroutine that does. Unless err is set, the caller must
// release the frame.
func (rp *repairer) repairRecord(s *Shard, info EntryInfo, cause error, wait bool) *pendingRepair {
	rp.mu.Lock()
	pending := rp.inFlight[info.Position]
	switch {
	case pending == nil && rp.closed:
		rp.mu.Unlock()
		return &pendingRepair{err: cause}
	case pending == nil:
		pending = &pendingRepair{done: make(chan struct{}), written: make(chan struct{})}
		rp.inFlight[info.Position] = pending
		rp.running.Add(1)
		rp.mu.Unlock()
		rp.rebuildAndWrite(pending, s, info, cause, wait)
		return pending
	case pending.record != nil:
		pending.record.frame.Retain()
	default:
		pending.waiting++
	}
	rp.mu.Unlock()
	<-pending.done
	return pending
}

// rebuildAndWrite restores a record and writes it in the background.
func (rp *repairer) rebuildAndWrite(pending *pendingRepair, s *Shard, info EntryInfo, cause error, wait bool) {
	rp.countDamage(info.Position, cause)
	s.repairing.Add(1)
	replacements := rp.log.replacements.Load()
	restored, err := rp.rebuildRecord(s, info)
	rp.mu.Lock()
	if err != nil {
		s.repairing.Add(-1)
		pending.err = errors.Join(cause, err)
		delete(rp.inFlight, info.Position)
		close(pending.written)
		rp.running.Done()
	} else {
		pending.record, restored.replacements = restored, replacements
		for range pending.waiting + 1 { // one for the caller; the writer has the first reference
			restored.frame.Retain()
		}
	}
	rp.mu.Unlock()
	close(pending.done)
	if err != nil {
		return
	}
	go func() { // ends when the disk responds; close waits for it
		defer rp.running.Done()
		pending.failure = rp.write(restored, info.Position, wait)
		if restored.imported {
			// A purge goes by the footer on disk, so no cache may keep the old one.
			rp.log.tail.remove(info.Position)
			rp.log.uncache(SegmentOf(info.Position))
			s.repairs.Add(1)
		}
		s.repairing.Add(-1)
		rp.mu.Lock()
		delete(rp.inFlight, info.Position)
		rp.mu.Unlock()
		restored.frame.Release()
		close(pending.written)
	}()
}

// countDamage counts and logs damage that was not known before.
func (rp *repairer) countDamage(pos record.Position, cause error) {
	rp.mu.Lock()
	isNew := !rp.knownDamage[pos] && len(rp.knownDamage) < maxReportedDamage
	if isNew {
		rp.knownDamage[pos] = true
	}
	rp.mu.Unlock()
	if isNew {
		rp.log.stats.damaged.Add(1)
		rp.logDamage(cause)
	}
}

// clearDamage forgets damage that was repaired or is no longer relevant.
func (rp *repairer) clearDamage(pos record.Position) {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	delete(rp.knownDamage, pos)
}

// removeSegment forgets the damage in a removed segment.
func (rp *repairer) removeSegment(number int64) {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	maps.DeleteFunc(rp.knownDamage, func(pos record.Position, _ bool) bool { return SegmentOf(pos) == number })
}

// unrepaired returns the number of records known to be damaged.
func (rp *repairer) unrepaired() int {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	return len(rp.knownDamage)
}

func (rp *repairer) logDamage(cause error) {
	rp.log.config.Logger.Warn("stored data damaged, using copies of other nodes: check this node's disk", "cause", cause)
}

// rebuildRecord restores a record, from its checksums if possible and otherwise from other nodes.
func (rp *repairer) rebuildRecord(s *Shard, info EntryInfo) (*repairedRecord, error) {
	r, err := rp.log.readers.acquire(SegmentOf(info.Position))
	if err != nil {
		return nil, err
	}
	defer rp.log.readers.release(r)
	_, offset := segment.SplitPosition(info.Position)
	header, err := r.ReadHeader(offset)
	if err != nil {
		return rp.rebuildFromPeer(r, s, info)
	}
	if err := s.checkIdentity(r, &header, info.Index, info.Term); err != nil {
		return nil, err // never overwrite a valid record of something else
	}
	restored := rp.newRecord(int(header.PayloadBytes))
	n, _ := readAt(r.Source, restored.payload, offset+segment.HeaderBytes) // unreadable bytes count as damaged
	clear(restored.payload[n:])
	if header.CheckPayload(restored.payload) != nil && !header.RepairPayload(restored.payload) {
		if err := rp.fetch(s, &header, restored.payload); err != nil {
			restored.frame.Release()
			if errors.Is(err, ErrPurgedDifferently) {
				return rp.rebuildFromPeer(r, s, infoOf(&header))
			}
			return nil, err
		}
	}
	header.Encode(restored.bytes(), r.Seed)
	restored.sameSize = true
	return restored, nil
}

// onHeaderCorrected is called when a reader has corrected one byte of a header by its checksum. It repairs the
// disk once.
func (rp *repairer) onHeaderCorrected(number, offset int64) {
	pos := segment.PositionAt(number, offset)
	rp.mu.Lock()
	defer rp.mu.Unlock()
	switch {
	case rp.knownDamage[pos] || rp.closed || len(rp.knownDamage) >= maxReportedDamage:
		return
	case !rp.started:
		if !slices.Contains(rp.foundBeforeStart, pos) {
			rp.foundBeforeStart = append(rp.foundBeforeStart, pos)
		}
		return
	}
	rp.knownDamage[pos] = true
	rp.log.stats.damaged.Add(1)
	rp.running.Go(func() { rp.repairHeader(pos) }) // close waits for it
}

// repairAsync repairs a record in the background after a read failed with cause.
func (rp *repairer) repairAsync(s *Shard, info EntryInfo, cause error) {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	if !IsDamage(cause) || rp.closed || rp.knownDamage[info.Position] {
		return
	}
	rp.running.Go(func() { // close waits for it
		_ = rp.repair(s, info, cause) // logged already
	})
}

// start repairs headers that were corrected while the log was opened.
func (rp *repairer) start() {
	rp.mu.Lock()
	rp.started = true
	found := rp.foundBeforeStart
	rp.foundBeforeStart = nil
	rp.mu.Unlock()
	for _, pos := range found {
		rp.onHeaderCorrected(segment.SplitPosition(pos))
	}
}

// repairHeader rewrites a record or segment header that was corrected by its checksum.
func (rp *repairer) repairHeader(pos record.Position) {
	r, err := rp.log.readers.acquire(SegmentOf(pos))
	if err != nil {
		return
	}
	defer rp.log.readers.release(r)
	number, offset := segment.SplitPosition(pos)
	cause := &CorruptError{File: r.Path, Offset: offset, Expected: "a header that matches its checksum", Actual: "one with a damaged byte"}
	rp.logDamage(cause)
	if offset == 0 {
		header, err := r.ReadSegmentHeader(segment.SegmentHeaderBlock)
		if err != nil || header.Number != number {
			return
		}
		b := header.Encode()
		restored := &repairedRecord{frame: rp.log.config.Pool.Get(len(b)), sameSize: true}
		defer restored.frame.Release()
		copy(restored.frame.Bytes(), b)
		_ = rp.write(restored, pos, true) // logged already
		return
	}
	header, err := r.ReadHeader(offset)
	if err == nil {
		_ = rp.repair(rp.log.Shard(header.Shard), infoOf(&header), cause) // logged already
	}
}

// newRecord allocates a record with space for header and padding.
func (rp *repairer) newRecord(payload int) *repairedRecord {
	size := int(segment.AlignUp(segment.HeaderBytes + int64(payload)))
	f := rp.log.config.Pool.GetWithPrefix(segment.HeaderBytes, size-segment.HeaderBytes)
	clear(f.Bytes()[payload:])
	return &repairedRecord{frame: f, headerRoom: segment.HeaderBytes, payload: f.Bytes()[:payload:payload]}
}

// callSource calls the repair source, with limited concurrency and time.
func (rp *repairer) callSource(call func(context.Context, RepairSource) error) error {
	source := rp.source.Load()
	if source == nil {
		return errNoSource
	}
	ctx, cancel := context.WithTimeout(rp.ctx, repairTimeout)
	defer cancel()
	select {
	case rp.slots <- struct{}{}:
	case <-ctx.Done():
		return fmt.Errorf("too many concurrent repairs: %w", ctx.Err())
	}
	defer func() { <-rp.slots }()
	return call(ctx, *source)
}

// entryFrom retries until the entry is available: a node that has just started does not know yet which entries
// are committed.
func entryFrom(ctx context.Context, source RepairSource, shard record.Shard, i record.Index) (Entry, error) {
	retry := time.NewTicker(repairRetryInterval)
	defer retry.Stop()
	for {
		e, err := source.Entry(ctx, shard, i)
		if err == nil || errors.Is(err, ErrNotFound) {
			return e, err
		}
		select {
		case <-retry.C:
		case <-ctx.Done():
			return e, err
		}
	}
}

var (
	errNoSource = errors.New("no other node has a copy")
	// ErrPurgedDifferently is wrapped if a damaged entry must leave the Raft log before its repair.
	ErrPurgedDifferently = errors.New("the other node has not purged the same batches of the entry")
)

// fetch restores the payload of a record with a valid header. If the footer is valid too, it only fetches the
// damaged batches.
func (rp *repairer) fetch(s *Shard, header *segment.Header, payload []byte) error {
	if rp.fetchBatches(s, header, payload) {
		return nil
	}
	return rp.callSource(func(ctx context.Context, source RepairSource) error {
		e, err := entryFrom(ctx, source, s.number, header.Index)
		if err != nil {
			return err
		}
		defer e.release()
		if e.Index != header.Index || e.Term != header.Term {
			return fmt.Errorf("entry %d of term %d was superseded by one of term %d: %w", header.Index, header.Term, e.Term, ErrNotFound)
		}
		if err := header.CheckPayload(e.Payload); err != nil {
			if n, _ := record.FooterSize(e.Payload); len(e.Payload) == len(payload) && (n > int(header.TailBytes) || record.IsPurged(e.Payload)) {
				return ErrPurgedDifferently
			}
			return fmt.Errorf("entry %d differs on another node: %w", header.Index, err)
		}
		copy(payload, e.Payload)
		return nil
	})
}

func (e *Entry) release() {
	if e.Frame != nil {
		e.Frame.Release()
	}
}

// fetchBatches restores the damaged batches of an entry, and reports whether the whole entry is valid.
func (rp *repairer) fetchBatches(s *Shard, header *segment.Header, payload []byte) bool {
	if header.Kind != segment.KindCommand || header.CheckTail(payload[len(payload)-int(header.TailBytes):]) != nil {
		return false
	}
	footer, err := record.ParseFooter(payload)
	if err != nil {
		return false
	}
	body := payload[:len(payload)-int(header.TailBytes)]
	for i := range footer.BatchCount() {
		row := footer.Batch(i)
		if uint64(row.Position)+uint64(row.Bytes) > uint64(len(body)) || row.Bytes < record.BatchHeaderBytes {
			return false
		}
		batch := record.Batch(body[row.Position:][:row.Bytes])
		batch.Stamp(row.BaseOffset, footer.Term.Epoch()) // the batch's checksum does not cover these fields
		if record.CheckBatch(batch) == nil {
			continue
		}
		err := rp.callSource(func(ctx context.Context, source RepairSource) error {
			b, err := source.Batch(ctx, s.number, &row)
			// A node that lags has the batch from before a rewrite, which may hold erased events.
			if err == nil && (isRewrite(footer) && record.Batch(b).CRC() != batch.CRC() || copy(batch, b) != len(b)) {
				err = ErrNotFound
			}
			return err
		})
		if err != nil {
			return false
		}
	}
	return header.CheckPayload(payload) == nil
}

func isRewrite(footer record.Footer) bool {
	for command := range footer.Commands() {
		if command.Kind == kinds.CommandRewrite {
			return true
		}
	}
	return false
}

// rebuildFromPeer restores a record whose header is unreadable, or does not fit the other node's copy.
func (rp *repairer) rebuildFromPeer(r *reader, s *Shard, info EntryInfo) (restored *repairedRecord, err error) {
	err = rp.callSource(func(ctx context.Context, source RepairSource) error {
		e, err := entryFrom(ctx, source, s.number, info.Index)
		if err != nil {
			return err
		}
		defer e.release()
		if e.Index != info.Index || info.Term != 0 && e.Term != info.Term {
			return fmt.Errorf("entry %d of term %d has term %d on another node: %w", info.Index, info.Term, e.Term, ErrNotFound)
		}
		header := segment.Header{
			Kind: e.Kind, Flags: segment.FlagBackfill, Shard: s.number, Position: info.Position, Index: e.Index, Term: e.Term,
			PayloadBytes: uint32(len(e.Payload)), TailBytes: uint32(len(e.Payload)),
		}
		if at, err := s.slot(info.Index); err == nil && at.position == info.Position {
			if record.IsPurged(e.Payload) { // Raft needs it whole.
				return ErrPurgedDifferently
			}
			header.Flags = 0 // a final entry outside the Raft log is equivalent to a backfilled one
		}
		if e.Kind == segment.KindCommand {
			tailBytes, err := record.FooterSize(e.Payload)
			if err != nil {
				return err
			}
			header.TailBytes = uint32(tailBytes)
		}
		header.TailCRC = record.Castagnoli(0, e.Payload[len(e.Payload)-int(header.TailBytes):])
		if err := header.CheckPayload(e.Payload); err != nil {
			return err
		}
		restored = rp.newRecord(len(e.Payload))
		restored.imported = true
		copy(restored.payload, e.Payload)
		header.Encode(restored.bytes(), r.Seed)
		restored.sameSize = rp.log.endsRecord(r, info.Position+record.Position(header.Size()))
		return nil
	})
	return restored, err
}

// endsRecord reports whether a record ends at a position, that is, whether the next record or the end of the
// segment's data follows.
func (l *Log) endsRecord(r *reader, end record.Position) bool {
	if record.Position(l.writer.durable.Load()) == end {
		return true
	}
	for _, p := range l.Segments() {
		if p.Number == r.Number && p.End == end {
			return true
		}
	}
	_, offset := segment.SplitPosition(end)
	_, err := r.ReadHeader(offset)
	return err == nil
}

var (
	errSizeMismatch   = errors.New("the other node's copy has a different size")
	errDiskUnreliable = errors.New("disk loses written data: replace it")
	errBusy           = errors.New("another record is being repaired")
)

// write overwrites a damaged record in place and verifies it by reading it from disk. Undamaged sectors keep
// their content, so after a power failure each sector is either repaired or as before. If another record is being
// written and wait is false, it returns errBusy and leaves the repair to a later reader or the scrubber.
func (rp *repairer) write(restored *repairedRecord, pos record.Position, wait bool) error {
	if !restored.sameSize {
		return errSizeMismatch
	}
	select {
	case rp.writeLock <- struct{}{}:
	default:
		if !wait {
			return errBusy
		}
		select {
		case rp.writeLock <- struct{}{}:
		case <-rp.ctx.Done():
			return ErrClosed
		}
	}
	defer func() { <-rp.writeLock }()
	err := rp.log.overwrite(pos, restored)
	if errors.Is(err, errReplaced) {
		return err
	}
	if errors.Is(err, ErrNotFound) { // removed by retention in the meantime
		return nil
	}
	if err != nil {
		rp.log.config.Logger.Error("cannot repair damaged bytes on this disk: reading them from other nodes", "error", err)
		return err
	}
	rp.log.stats.repaired.Add(1)
	rp.clearDamage(pos)
	number, offset := segment.SplitPosition(pos)
	rp.log.config.Logger.Info("repaired damaged data", "segment", number, "offset", offset, "bytes", len(restored.bytes()))
	return nil
}

// overwrite writes to a part of a segment, syncs it and verifies what is on disk.
func (l *Log) overwrite(pos record.Position, restored *repairedRecord) error {
	l.removeLock <- struct{}{} // otherwise a removed segment could be created again
	defer func() { <-l.removeLock }()
	number, offset := segment.SplitPosition(pos)
	if !l.hasSegment(number) {
		return ErrNotFound
	}
	if offset != 0 && restored.replacements != l.replacements.Load() { // It may hold purged batches.
		return errReplaced
	}
	b := restored.bytes()
	path := l.config.FS.PathJoin(l.config.Dir, segment.Name(number))
	file, err := l.config.FS.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return fmt.Errorf("open segment %s: %w", path, err)
	}
	defer func() { _ = file.Close() }() // synced, or an error is returned
	out, err := l.output(file)
	if err != nil {
		return err
	}
	if err := out.write(l, [][]byte{b}, offset); err != nil {
		return fmt.Errorf("write segment %s at %d: %w", path, offset, err)
	}
	if err := out.SyncData(); err != nil {
		return fmt.Errorf("%w: segment %s: %w", fsync.ErrSync, path, err)
	}
	stored := l.config.Pool.Get(len(b))
	defer stored.Release()
	n, err := l.readDirect(path, stored.Bytes(), offset)
	if err != nil {
		return fmt.Errorf("verify segment %s at %d: %w", path, offset, err)
	}
	if !bytes.Equal(stored.Bytes()[:n], b) {
		return fmt.Errorf("segment %s at %d: %w", path, offset, errDiskUnreliable)
	}
	return nil
}

func (l *Log) hasSegment(number int64) bool {
	_, err := l.segmentInfo(number)
	return err == nil
}

// close cancels repairs and waits for them, unless the disk hangs.
func (rp *repairer) close() {
	rp.mu.Lock()
	rp.closed = true
	rp.mu.Unlock()
	rp.cancel()
	done := make(chan struct{})
	go func() { // ends with the last repair, which may wait for the disk
		rp.running.Wait()
		close(done)
	}()
	timeout := time.NewTimer(rp.log.config.HangTimeout)
	defer timeout.Stop()
	select {
	case <-done:
	case <-timeout.C:
	}
}
