package log

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/fsync"
	"github.com/stela-db/stela/internal/private"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

// HeaderBytes is the space that Append needs before an entry's payload to write it without copying: the
// prefix for frame.Pool.GetWithPrefix.
const HeaderBytes = segment.HeaderBytes

// CorruptError reports invalid stored bytes: file, offset, expected and actual value.
type CorruptError = segment.CorruptError

var (
	// ErrNotFound is wrapped if an entry is not in the Raft log or not retained.
	ErrNotFound = errors.New("entry not found")
	// ErrOutOfOrder is wrapped if appended entries do not continue the Raft log.
	ErrOutOfOrder = errors.New("entry out of order")
	// ErrNeeded is wrapped if a segment cannot be removed yet.
	ErrNeeded = errors.New("segment is needed")
	// ErrHung is wrapped if the disk did not respond within Config.HangTimeout.
	ErrHung = errors.New("disk hangs")
	// ErrClosed is wrapped by calls to a closed log.
	ErrClosed = errors.New("log is closed")
)

// Config configures a log.
type Config struct {
	FS           FS
	Dir          string        // created if missing; its parent must exist
	Incarnation  [16]byte      // of the node's disk; segments of another incarnation are rejected
	SegmentBytes int64         // 64 KiB to 1 GiB, 0 for 64 MiB
	TailBytes    int64         // memory for the newest entries of all shards, 0 for 32 MiB
	ReadBytes    int64         // memory for the extents of lagging consumers, at least 1 MiB; 0 for 128 MiB, negative for none
	Pool         *frame.Pool   // source of all frames
	Direct       bool          // use direct I/O for writes and background reads if the file system supports it
	Logger       *slog.Logger  // default: none
	Fatal        func(error)   // called once, on its own goroutine, after a write or sync failed or hung; must end the process
	HangTimeout  time.Duration // timeout for calls to the disk, 0 for 2 s
	Ballast      *Ballast      // space for required writes on a full disk; nil for none
	NoReserve    bool          // segments grow as they are written, so a full disk may interrupt a write
	AcceptLoss   bool          // the newest segments may be lost, with the markers that allowed the removal of older ones

	// SpareLimit returns how much memory the entries of the last minutes may take (see Shard.KeepRecent),
	// given what they hold now. It is called a few times a second, and never concurrently. nil gives them none.
	SpareLimit func(held int64) int64
}

const (
	minSegmentBytes     = 64 << 10
	defaultSegmentBytes = 64 << 20
	defaultTailBytes    = 32 << 20
	defaultReadBytes    = 128 << 20
	minReadBytes        = extentBytes + frame.Prefix
	defaultHangTimeout  = 2 * time.Second
)

func (c *Config) setDefaults() error {
	if c.SegmentBytes == 0 {
		c.SegmentBytes = defaultSegmentBytes
	}
	if c.SegmentBytes < minSegmentBytes || c.SegmentBytes > segment.MaxBytes {
		return fmt.Errorf("segment size %d, want %d to %d bytes", c.SegmentBytes, minSegmentBytes, segment.MaxBytes)
	}
	if c.TailBytes == 0 {
		c.TailBytes = defaultTailBytes
	}
	if c.ReadBytes == 0 {
		c.ReadBytes = defaultReadBytes
	}
	if c.ReadBytes > 0 && c.ReadBytes < minReadBytes {
		return fmt.Errorf("read-ahead memory %d bytes, want %d or more, or negative for none", c.ReadBytes, minReadBytes)
	}
	if c.HangTimeout == 0 {
		c.HangTimeout = defaultHangTimeout
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return nil
}

// Log is the log of a node.
type Log struct {
	config        Config
	lock          io.Closer
	readers       *fileCache
	tail          *tailCache
	recent        *recentCache
	readAhead     *readAheadCache
	wideReads     wideReads
	repairer      *repairer
	writer        *writer
	removed       *removedSegments
	failure       logFailure
	stats         counters
	diskReserve   reserve
	syncLatency   syncLatency
	closing       chan struct{} // closed by Close; ends waits for disk space
	direct        atomic.Bool   // use direct I/O; false once the file system has rejected it
	noDirectReads atomic.Bool   // the file system has rejected a direct read

	mu     sync.Mutex // guards shards
	shards map[record.Shard]*Shard

	removeLock chan struct{} // a channel used as a mutex, since it is held during slow disk operations; guards removed
	closed     atomic.Bool

	replacements atomic.Int64 // incremented before and after a purge replaces a segment's file
}

// Open opens the log in config.Dir or creates it. It finds the end of valid data and skips a torn write
// at the end. Unreadable acknowledged data is a *CorruptError. It deletes nothing except files whose
// removal was already recorded.
func Open(config Config) (*Log, error) {
	if err := config.setDefaults(); err != nil {
		return nil, fmt.Errorf("open log %s: %w", config.Dir, err)
	}
	l := &Log{
		config:  config,
		readers: newFileCache(config.FS, config.Dir, segment.ChecksumSeed(config.Incarnation)),
		tail:    newTailCache(config.TailBytes),
		shards:  map[record.Shard]*Shard{},

		removeLock: make(chan struct{}, 1),
		closing:    make(chan struct{}),
	}
	l.readAhead = newReadAheadCache(l, config.ReadBytes)
	l.recent = newRecentCache(l)
	l.repairer = newRepairer(l)
	l.readers.onRepair = l.repairer.onHeaderCorrected
	l.direct.Store(config.Direct)
	if err := l.open(); err != nil {
		l.readers.close()
		return nil, fmt.Errorf("open log %s: %w", config.Dir, err)
	}
	return l, nil
}

func (l *Log) open() error {
	fs, dir := l.config.FS, l.config.Dir
	if err := fsync.Mkdir(fs, dir, private.DirMode); err != nil {
		return err
	}
	lock, err := fs.Lock(fs.PathJoin(dir, lockName))
	if err != nil {
		return fmt.Errorf("lock directory %s, which another process may be using: %w", dir, err)
	}
	if l.removed, err = openRemovals(l.config.smallFileFS(), fs.PathJoin(dir, removedName)); err != nil {
		return errors.Join(err, lock.Close())
	}
	r := recovery{log: l, segmentHeaders: map[int64]segment.FileHeader{}, windows: map[record.Shard]*recoveredShard{}}
	if err := r.run(); err != nil {
		return errors.Join(err, l.removed.stable.Close(), lock.Close())
	}
	var active *segmentOutput
	if r.file != nil {
		if active, err = l.output(r.file); err != nil {
			return errors.Join(err, r.file.Close(), l.removed.stable.Close(), lock.Close())
		}
	}
	l.lock = lock
	l.start(&r, active)
	return nil
}

// start starts the writer at the position that recovery found.
func (l *Log) start(r *recovery, active *segmentOutput) {
	w := &writer{
		log:      l,
		done:     make(chan struct{}),
		watchdog: NewWatchdog(l.config.HangTimeout, l.fail),
		stats:    &l.stats,
		end:      r.end, mustRoll: r.mustRoll, number: r.number, recordedDurable: r.knownDurable, segments: r.parts,
		shardStates: map[record.Shard]*shardState{},
		file:        active,
		groupCommit: newWriteBuffer(int(min(scratchBytes, l.config.SegmentBytes&^(maxAlignment-1)))),
	}
	w.wake, w.synced = sync.NewCond(&w.mu), sync.NewCond(&w.mu)
	w.durable.Store(int64(r.end))
	l.writer = w
	for number, found := range r.windows {
		s := l.Shard(number)
		s.window, s.durable = found.window, found.window.last()
		s.applied.Store(uint64(found.applied))
		w.shardStates[number] = &shardState{shard: s, first: s.window.firstIndex(), last: s.window.last(), indexes: found.indexes}
	}
	l.WatchStable(l.removed.stable)
	w.preparer = newSegmentPreparer(l, w.number+1)
	go w.run() // until Close
	w.mu.Lock()
	w.scheduleDurableMarker()
	w.mu.Unlock()
	if !l.config.AcceptLoss { // FindDamage must still see the damaged headers.
		l.repairer.start()
	}
	l.recent.done.Go(l.recent.run) // until Close
}

// Shard returns a shard of the log. Calls with the same number return the same Shard; any number is
// valid.
func (l *Log) Shard(number record.Shard) *Shard {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.shards[number]
	if s == nil {
		s = &Shard{log: l, number: number}
		s.synced = sync.NewCond(&s.mu)
		l.shards[number] = s
	}
	return s
}

// fail ends the log: nothing more is written, all waiters get the error, and Fatal is called. The
// caller must not hold locks.
func (l *Log) fail(err error) {
	if !l.failure.set(err) {
		return
	}
	l.wakeAll()
	if l.config.Fatal != nil {
		go l.config.Fatal(err) // once, on its own goroutine so that it may call Close
	}
	l.config.Logger.Error("log failed", "error", err) // last, since the log file may be on the disk that hangs
}

func (l *Log) wakeAll() {
	l.writer.mu.Lock()
	l.writer.wake.Broadcast()
	l.writer.synced.Broadcast()
	l.writer.mu.Unlock()
	l.mu.Lock()
	shards := make([]*Shard, 0, len(l.shards))
	for _, s := range l.shards {
		shards = append(shards, s)
	}
	l.mu.Unlock()
	for _, s := range shards {
		s.mu.Lock()
		s.synced.Broadcast()
		s.mu.Unlock()
	}
}

// Stats holds counters since Open and some gauges.
type Stats struct {
	Syncs, Writes    int64         // disk operations
	BytesWritten     int64         // to segments, including headers and padding
	BytesZeroed      int64         // written to segments in advance, so that records do not change file metadata
	Direct           bool          // gauge: direct I/O is in use
	Records          int64         // entries and markers written
	SyncTime         time.Duration // spent in Syncs
	SegmentsCreated  int64
	SegmentsRemoved  int64
	SegmentsPurged   int64
	Damaged          int64           // damaged records found
	Repaired         int64           // damaged records repaired on disk
	Unrepaired       int             // gauge: records known to be damaged
	Checked          int64           // bytes read by CheckSegment
	DiskReads        int64           // reads of single entries that were not in memory
	PlannedReads     int64           // ranges that plans have asked the kernel to load
	PlannedBytes     int64           // of those ranges
	Extents          ExtentStats     // read-ahead
	TailBytes        int64           // gauge: memory used by the newest entries
	RecentBytes      int64           // gauge: memory used by the entries of the last minutes
	Segments         int             // gauge
	End, DurableEnd  record.Position // gauge: end of the queued and of the synced records
	QueuedRecords    int             // gauge
	NextSegmentError error           // why the next segment cannot be preallocated, or nil
}

// ExtentStats holds statistics about reading ahead of lagging consumers.
type ExtentStats struct {
	Loaded int64 // extents of about 1 MiB
	Bytes  int64 // read from disk
	Hits   int64 // reads served from extents
	Memory int64 // gauge: bytes in memory
}

// Stats returns the counters.
func (l *Log) Stats() Stats {
	c, w := &l.stats, l.writer
	s := Stats{
		Syncs: c.syncs.Load(), Writes: c.writes.Load(), BytesWritten: c.bytes.Load(), Records: c.records.Load(),
		SyncTime:        time.Duration(c.syncNanos.Load()),
		SegmentsCreated: c.created.Load(), SegmentsRemoved: c.removed.Load(), DiskReads: c.reads.Load(),
		Damaged: c.damaged.Load(), Repaired: c.repaired.Load(), Unrepaired: l.repairer.unrepaired(), Checked: c.checked.Load(),
		TailBytes: l.tail.memory(), RecentBytes: l.recent.pool.Bytes(), SegmentsPurged: c.purged.Load(),
		BytesZeroed: c.zeroed.Load(), Direct: l.direct.Load(), PlannedReads: c.plannedReads.Load(), PlannedBytes: c.plannedBytes.Load(),
		DurableEnd:       record.Position(w.durable.Load()),
		NextSegmentError: w.preparer.err(),
		Extents:          ExtentStats{Loaded: c.extents.Load(), Bytes: c.extentBytes.Load(), Hits: c.extentHits.Load(), Memory: l.readAhead.memory()},
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	s.End, s.Segments, s.QueuedRecords = w.end, len(w.segments), len(w.queue)
	return s
}

// CheckSpace returns nil, or the reason to reject new events with a retriable error: the next segment
// cannot be preallocated, or the disk is nearly full. The remaining space is reserved for votes, for
// commands that free space, and for the index.
func (l *Log) CheckSpace() error {
	if err := l.failure.err(); err != nil {
		return err
	}
	if err := l.writer.preparer.err(); err != nil {
		return err
	}
	return l.diskReserve.err(&l.config)
}

// Close writes and syncs all queued records and stops the goroutines. Further calls return nil.
func (l *Log) Close() error {
	if l.closed.Swap(true) {
		return nil
	}
	l.repairer.close()
	close(l.closing)
	err := l.writer.close()
	l.failure.set(ErrClosed)
	l.wakeAll()
	l.recent.done.Wait()
	l.tail.close()
	l.readAhead.close()
	l.readers.close()
	return errors.Join(err, l.removed.stable.Close(), l.lock.Close())
}
