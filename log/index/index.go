package index

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/log/record"
)

// pebbleFormat is pinned, because Pebble upgrades a database when it opens it. The previous release
// could not read a newer format.
const pebbleFormat = pebble.FormatValueSeparation

const (
	defaultCacheBytes    = 16 << 20
	defaultMemtableBytes = 8 << 20
	memTables            = 2 // one is filled while the other is flushed
	maxOpenFiles         = 512
	// filterBits is the size of a Bloom filter per key. Lookups of missing keys, such as the head of a
	// new stream, then read 1 % of the tables.
	filterBits = 10
	// indexBlockBytes lets tables of up to about 10 MB have one index block instead of two levels of them. A lookup of a
	// missing key then only reads a table's filter.
	indexBlockBytes = 64 << 10
	// l0CompactionThreshold is the number of overlapping tables that triggers a compaction. Rows are
	// few and small, so fewer compactions save more than lookups in additional tables cost.
	l0CompactionThreshold = 16
)

var errFailed = errors.New("an earlier write to the index failed")

// Config configures an index.
type Config struct {
	FS         vfs.FS
	Dir        string
	CacheBytes int64 // of Pebble's block cache; default 16 MiB.
	// MemtableBytes is how much Pebble collects before it writes to the disk; default 8 MiB. The index hands over three quarters
	// of that at a time.
	MemtableBytes int64
	Logger        *slog.Logger // default: none
	Fatal         func(error)  // called when the disk fails; default: log the error. The log detects a hanging disk
}

// Index is the index of all shards of a node.
type Index struct {
	db     *pebble.DB
	logger *slog.Logger

	opened           atomic.Bool   // Open has succeeded
	failed           chan struct{} // closed after a failed write, which Pebble would retry forever
	fail             sync.Once
	damage           sync.Once
	full             atomic.Bool  // failed was closed because the disk is full
	diskFullLoggedAt atomic.Int64 // last log message about a full disk, in ns since 1970; 0 for none

	memtables *memtables
	flushes   sync.WaitGroup // memtable flushes in progress
	batches   sync.Pool      // of *Batch

	// writer admits one writer to Pebble at a time. Others would wait for a mutex that Pebble holds during a write stall, and a
	// simulation's clock stands still while a goroutine waits for a mutex.
	writer chan struct{}

	owners       sync.Map // of record.Partition to record.Shard; lookups take no lock
	streamFilter streamFilter
	closed       atomic.Bool
}

// Open opens the index and creates the directory if necessary.
func Open(config Config) (*Index, error) {
	if config.Logger == nil {
		config.Logger = slog.New(slog.DiscardHandler)
	}
	if config.CacheBytes <= 0 {
		config.CacheBytes = defaultCacheBytes
	}
	if config.MemtableBytes <= 0 {
		config.MemtableBytes = defaultMemtableBytes
	}
	fatal := config.Fatal
	if fatal == nil {
		fatal = func(err error) { config.Logger.Error("index failed", "error", err) }
	}
	x := &Index{logger: config.Logger, memtables: newMemtables(config.MemtableBytes / 4 * 3), failed: make(chan struct{})}
	x.writer = make(chan struct{}, 1)
	x.streamFilter.bytes = min(config.CacheBytes, defaultCacheBytes) / 2
	options := &pebble.Options{
		FS:                          config.FS,
		Comparer:                    newComparer(),
		FormatMajorVersion:          pebbleFormat,
		DisableWAL:                  true,
		CacheSize:                   config.CacheBytes + memTables*config.MemtableBytes, // Pebble takes the memtables' memory from it
		MemTableSize:                uint64(config.MemtableBytes),
		MemTableStopWritesThreshold: 4,
		L0CompactionThreshold:       l0CompactionThreshold,
		L0StopWritesThreshold:       1000,
		MaxOpenFiles:                maxOpenFiles,
		Logger:                      pebbleLogger{config.Logger, fatal},
		CompactionConcurrencyRange: func() (lower, upper int) {
			if !x.opened.Load() { // a compaction that runs when Pebble cannot be opened after all would panic
				return 0, 1
			}
			return 1, max(1, runtime.GOMAXPROCS(0)/2) // Pebble adds compactions only while it falls behind.
		},
		EventListener: &pebble.EventListener{
			DataCorruption: func(info pebble.DataCorruptionInfo) {
				if !x.opened.Load() { // Open rebuilds the index
					return
				}
				x.damage.Do(func() {
					go func() { // ends by itself; the callback must not block Pebble
						err := fmt.Errorf("index %s is damaged: start the node again to rebuild it from the log: %v", config.Dir, info)
						fatal(errors.Join(err, writeRebuildMarker(config.FS, config.Dir)))
					}()
				})
			},
			BackgroundError: func(err error) {
				if isFull(err) && !x.closed.Load() {
					x.logDiskFull(err) // Pebble retries, and the missing rows are in the log
					return
				}
				x.fail.Do(func() {
					x.full.Store(isFull(err))
					close(x.failed)
					if !isFull(err) {
						go fatal(fmt.Errorf("index %s: %w", config.Dir, err)) // Pebble holds its lock during the callback; ends by itself
					}
				})
			},
		},
	}
	// A usual level 0 must not count as a backlog, for which Pebble adds a compaction even during Open.
	options.Experimental.L0CompactionConcurrency = l0CompactionThreshold + 4
	for i := range options.Levels {
		options.Levels[i].IndexBlockSize = indexBlockBytes
		options.Levels[i].FilterPolicy = bloom.FilterPolicy(filterBits)
		options.Levels[i].Compression = func() *sstable.CompressionProfile { return sstable.NoCompression } // keys are prefix-compressed anyway
	}
	db, err := openDB(&config, options)
	if err != nil {
		return nil, fmt.Errorf("open index %s: %w (stop the node and delete the directory to rebuild it from the log)", config.Dir, err)
	}
	x.db = db
	err = x.loadOwners()
	if isDamage(err) {
		_ = db.Close() // it may only repeat the error
		if x.db, err = recreate(&config, options, err); err != nil {
			return nil, fmt.Errorf("open index %s: %w", config.Dir, err)
		}
		err = x.loadOwners()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open index %s: %w", config.Dir, err), x.db.Close())
	}
	x.opened.Store(true)
	return x, nil
}

// scanPrefix calls visit for the rows with a key prefix, in order. The slices are valid during the
// call. It first flushes the memtables if they may have such rows. Periodic scans of rows that
// rarely change therefore do not force out the producers and runs of all partitions.
func (ix *Index) scanPrefix(prefix []byte, visit func(key, value []byte) error) error {
	if ix.memtables.mayHave(prefix) {
		if err := ix.flushMemtables(); err != nil {
			return err
		}
	}
	return scanReader(ix.db, prefix, visit)
}

func scanReader(reader pebble.Reader, prefix []byte, visit func(key, value []byte) error) (err error) {
	it, err := reader.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: prefixEnd(prefix)})
	if err != nil {
		return fmt.Errorf("read index: %w", err)
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	for it.First(); it.Valid(); it.Next() {
		if err := visit(it.Key(), it.Value()); err != nil {
			return err
		}
	}
	return it.Error()
}

// get returns a copy of the value of one of a shard's rows.
func (ix *Index) get(shard record.Shard, key []byte) ([]byte, bool, error) {
	if value, found, deleted := ix.memtables.shards[shard].row(key); found {
		return value, !deleted, nil
	}
	value, closer, err := ix.db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, fmt.Errorf("read index: %w", err)
	}
	value = append([]byte(nil), value...)
	return value, true, closer.Close()
}

// Applied returns the last entry whose rows are in the index, or 0.
func (ix *Index) Applied(shard record.Shard) (record.Index, error) {
	value, ok, err := ix.get(shard, appliedKey(shard))
	if err != nil || !ok {
		return 0, err
	}
	if len(value) != 8 {
		return 0, corrupt(appliedKey(shard), value)
	}
	return record.Index(order.Uint64(value)), nil
}

// Get returns a copy of a row of the shard's state machine.
func (ix *Index) Get(shard record.Shard, key []byte) (value []byte, ok bool, err error) {
	return ix.get(shard, stateKey(shard, key))
}

// Flush makes all committed batches durable.
func (ix *Index) Flush() error {
	if err := ix.flushMemtables(); err != nil {
		return err
	}
	done, err := ix.startFlush()
	if err != nil {
		return fmt.Errorf("flush index: %w", err)
	}
	select {
	case <-done:
		return nil
	case <-ix.failed:
		return errFailed
	}
}

// DiskBytes returns the size of the index on disk.
func (ix *Index) DiskBytes() int64 { return int64(ix.db.Metrics().DiskSpaceUsage()) }

// WrittenBytes returns the number of bytes written to the index's tables since it was opened, without
// memtables.
func (ix *Index) WrittenBytes() int64 {
	total := ix.db.Metrics().Total()
	return int64(total.TableBytesFlushed + total.TableBytesCompacted + total.BlobBytesFlushed + total.BlobBytesCompacted)
}

// isFull reports whether an error means that the disk is full. Unlike other errors it leaves no doubt
// about what was written.
func isFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// logDiskFull logs at most once a minute that the disk is full.
func (ix *Index) logDiskFull(err error) {
	now := time.Now().UnixNano()
	if before := ix.diskFullLoggedAt.Load(); time.Duration(now-before).Abs() > time.Minute && ix.diskFullLoggedAt.CompareAndSwap(before, now) {
		ix.logger.Error("disk full: index writes resume when space is free", "error", err)
	}
}

// Close flushes and closes the index. If the disk is full, the missing rows are rebuilt from the log at
// the next start. Further calls do nothing.
func (ix *Index) Close() error {
	if ix.closed.Swap(true) {
		return nil
	}
	ix.streamFilter.stop()
	err := ix.Flush()
	ix.flushes.Wait()
	err = errors.Join(err, ix.db.Close())
	if ix.full.Load() {
		ix.logger.Warn("disk full: missing index rows will be rebuilt from the log", "error", err)
		return nil
	}
	return err
}

// pebbleLogger forwards Pebble's messages; fatal ones end the node.
type pebbleLogger struct {
	logger *slog.Logger
	fatal  func(error)
}

// Infof implements pebble.Logger.
func (l pebbleLogger) Infof(format string, arguments ...any) {
	l.logger.Debug("pebble", "message", fmt.Sprintf(format, arguments...))
}

// Errorf implements pebble.Logger.
func (l pebbleLogger) Errorf(format string, arguments ...any) {
	l.logger.Warn("pebble", "message", fmt.Sprintf(format, arguments...))
}

// Fatalf implements pebble.Logger. Pebble does not expect it to return, but tolerates it. A failed
// write to the MANIFEST cannot be retried: if the disk is full, Pebble blocks until the node is
// stopped. This is not fatal, since the missing rows are in the log.
func (l pebbleLogger) Fatalf(format string, arguments ...any) {
	for _, argument := range arguments {
		if err, ok := argument.(error); ok && isFull(err) && errors.Is(err, os.ErrClosed) {
			l.Errorf(format, arguments...)
			return
		}
	}
	l.fatal(fmt.Errorf("index: "+format, arguments...))
}
