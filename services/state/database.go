package state

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/fsync"
	"github.com/stela-db/stela/internal/keyfilter"
	"github.com/stela-db/stela/internal/private"
	"github.com/stela-db/stela/internal/privatefs"
)

// pebbleFormat is pinned, because Pebble upgrades a database when it opens it. The previous release
// could not read a newer format.
const pebbleFormat = pebble.FormatValueSeparation

// FS is the file system of a database.
type FS = vfs.FS

// OSFS returns the operating system's file system.
func OSFS() FS { return privatefs.New() }

const (
	liveName = "state"
	nextName = "state.next"
	oldName  = "state.old"
	// readyName is a file in state.next that marks it as complete.
	readyName = "SWITCH"

	defaultCacheBytes = 8 << 20
	memTableBytes     = 16 << 20
	maxOpenFiles      = 256
)

// ErrInUse is wrapped when another process, or another service of this process, has the database open.
var ErrInUse = errors.New("database is in use")

// Config says where a database is stored.
type Config struct {
	// FS is the file system. Default: the operating system's.
	FS FS
	// Dir is the service's directory; the database is a subdirectory.
	Dir string
	// CacheBytes bounds Pebble's block cache. Default 8 MiB, or less with a GOMEMLIMIT below 2 GiB.
	CacheBytes int64
	// Logger gets warnings. Default: no logging.
	Logger *slog.Logger
	// Fatal is called once when the database can no longer be written.
	Fatal func(error)
	// ReadOnly makes Open change no file of an existing database, and every commit fail.
	ReadOnly bool
}

func (c Config) withDefaults() Config {
	if c.FS == nil {
		c.FS = OSFS()
	}
	if c.CacheBytes <= 0 {
		c.CacheBytes = fitMemory(defaultCacheBytes)
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Fatal == nil {
		c.Fatal = func(error) {}
	}
	return c
}

// A Database is one service's rows and checkpoints.
type Database struct {
	config Config
	pebble *pebble.DB
	path   string
	lock   *pebble.Lock

	tableOptions sstable.WriterOptions // for a Bulk
	writeSets    sync.Pool             // of small writeSets, which saves each decision an allocation

	// rebuilding says that there is no write-ahead log, so only a flush makes commits durable. Recent
	// values are not kept either, because a rebuild rarely reads them.
	rebuilding bool
	recent     recentValues
	version    atomic.Int64 // see SetVersion
	filter     *keyfilter.Filter
	scratch    *scratchRows // takes the place of Pebble; see NewScratch

	mu      sync.Mutex // guards shared and readers
	shared  *snapshot
	readers *atomic.Int64 // counts the open snapshots that were taken since the last awaitReaders
}

// Open opens the live database of config.Dir, creating an empty one if there is none. It first completes a SwitchToNext
// that a crash interrupted.
func Open(config Config) (*Database, error) {
	config = config.withDefaults()
	if !config.ReadOnly {
		if err := finishSwitch(config.FS, config.Dir); err != nil {
			return nil, err
		}
	}
	return open(config, liveName)
}

// OpenNext creates an empty database in Dir/state.next for a rebuild.
func OpenNext(config Config) (*Database, error) {
	config = config.withDefaults()
	path := config.FS.PathJoin(config.Dir, nextName)
	if err := config.FS.RemoveAll(path); err != nil {
		return nil, fmt.Errorf("empty %s: %w", path, err)
	}
	return open(config, nextName)
}

// Exists reports whether Dir has a live database.
func Exists(fs FS, dir string) bool {
	_, err := fs.Stat(fs.PathJoin(dir, liveName))
	return err == nil
}

func open(config Config, name string) (*Database, error) {
	path := config.FS.PathJoin(config.Dir, name)
	if err := fsync.MkdirAll(config.FS, path, private.DirMode); err != nil {
		return nil, err
	}
	lock, err := pebble.LockDirectory(path, config.FS)
	if err != nil {
		return nil, fmt.Errorf("open state database %s: %w: %w", path, ErrInUse, err)
	}
	var opened atomic.Bool
	options := &pebble.Options{
		FS:                 config.FS,
		FormatMajorVersion: pebbleFormat,
		CacheSize:          config.CacheBytes + 2*fitMemory(memTableBytes), // Pebble takes the memtables out of the cache.
		MemTableSize:       uint64(fitMemory(memTableBytes)),
		MaxOpenFiles:       maxOpenFiles,
		Lock:               lock,
		ReadOnly:           config.ReadOnly,
		Cleaner:            deletingCleaner{},
		Logger:             &pebbleLogger{logger: config.Logger, path: path, fatal: config.Fatal},
		CompactionConcurrencyRange: func() (lower, upper int) {
			if !opened.Load() { // a compaction that runs when Pebble cannot be opened after all would panic
				return 0, 1
			}
			return 1, max(1, runtime.GOMAXPROCS(0)/4)
		},
	}
	// Most lookups are for new streams and causes, which no table has. Deeper levels inherit this.
	options.Levels[0].FilterPolicy = bloom.FilterPolicy(10)
	// Keys are mostly random, so each compaction of level 0 rewrites all of the next level. With the
	// filters, more tables in level 0 cost less than that.
	options.L0CompactionThreshold, options.L0StopWritesThreshold = 12, 24
	if name == nextName {
		// A rebuild starts over after a crash, so it needs no write-ahead log. It also reads few of its tables.
		options.DisableWAL, options.L0CompactionThreshold, options.L0StopWritesThreshold = true, 32, 64
		options.CacheSize -= int64(options.MemTableSize) // A Bulk needs that memory.
		options.MemTableSize /= 2
	} else {
		options.MaxManifestFileSize = 1 // See replaceManifests.
	}
	options.EnsureDefaults()
	db, err := pebble.Open(path, options)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open state database %s: %w", path, err), lock.Close())
	}
	opened.Store(true)
	d := &Database{config: config, pebble: db, path: path, lock: lock, rebuilding: options.DisableWAL, readers: new(atomic.Int64)}
	d.recent.maxBytes = int(fitMemory(recentBytes))
	d.tableOptions = options.MakeWriterOptions(0, db.TableFormat())
	d.loadKeyFilter()
	if err = d.loadVersion(); !config.ReadOnly {
		// The table of an interrupted Bulk would keep rows that are erased later.
		err = errors.Join(err, config.FS.RemoveAll(config.FS.PathJoin(path, bulkName)))
	}
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// Path returns the database's directory.
func (d *Database) Path() string { return d.path }

// commit applies a batch, which has the entries. Nil entries clear the recent values.
func (d *Database) commit(batch *pebble.Batch, entries []entry) error {
	if d.rebuilding {
		return errors.Join(batch.Commit(pebble.NoSync), d.retireSnapshot())
	}
	return errors.Join(d.recent.commit(entries, func() error { return batch.Commit(pebble.NoSync) }), d.retireSnapshot())
}

// Sync makes all earlier commits durable.
func (d *Database) Sync() error {
	var err error
	if d.rebuilding {
		err = d.pebble.Flush()
	} else {
		err = d.pebble.LogData(nil, pebble.Sync)
	}
	if err != nil {
		return fmt.Errorf("sync state database %s: %w", d.path, err)
	}
	return nil
}

// Reset removes everything that can be rebuilt from the log, checkpoints included, and keeps the rest.
func (d *Database) Reset() error {
	batch := d.pebble.NewBatch()
	defer batch.Close() //nolint:errcheck // the batch was committed or is dropped
	tx := d.Begin()
	defer tx.Discard()
	for _, space := range []byte{
		spaceDomain, spaceFolded, spaceParked, spaceDomain - toUpper, spaceFolded - toUpper, spaceParked - toUpper,
		spaceParkedOffsets, spaceCause, spaceWatermark, spaceCausesComplete, spaceOldCauses, spaceBuildFolded, spaceForeignEvents,
	} {
		if tx.isEmpty(space) { // A range deletion slows all reads until it is compacted.
			continue
		}
		if err := batch.DeleteRange([]byte{space}, []byte{space + 1}, nil); err != nil {
			return fmt.Errorf("reset state database %s: %w", d.path, err)
		}
	}
	err := errors.Join(tx.Err(), batch.Set([]byte{spaceVersion}, []byte(strconv.Itoa(d.Version())), nil))
	if err == nil {
		err = d.commit(batch, nil)
	}
	if err != nil {
		return fmt.Errorf("reset state database %s: %w", d.path, err)
	}
	return d.Sync()
}

// Close closes the database. All its transactions must have ended.
func (d *Database) Close() error {
	d.filter.Stop()
	var flushErr error
	if d.rebuilding {
		flushErr = d.Sync()
	}
	if err := errors.Join(flushErr, d.retireSnapshot(), d.pebble.Close(), d.lock.Close()); err != nil {
		return fmt.Errorf("close state database %s: %w", d.path, err)
	}
	return nil
}

// SwitchToNext makes the complete database in Dir/state.next the live one and keeps the previous one in Dir/state.old.
// Both must be closed. After a crash at any point, one of them is live.
func SwitchToNext(fs FS, dir string) error {
	next := fs.PathJoin(dir, nextName)
	file, err := fs.Create(fs.PathJoin(next, readyName), vfs.WriteCategoryUnspecified)
	if err != nil {
		return fmt.Errorf("mark %s complete: %w", next, err)
	}
	if err := errors.Join(file.Sync(), file.Close(), fsync.Dir(fs, next)); err != nil {
		return fmt.Errorf("mark %s complete: %w", next, err)
	}
	return finishSwitch(fs, dir)
}

// InstallNext copies the data that a rebuild cannot derive from the live database, if there is one, to the database in
// Dir/state.next, and then calls SwitchToNext.
func InstallNext(config Config) error {
	config = config.withDefaults()
	if Exists(config.FS, config.Dir) {
		if err := copyNonDerived(config); err != nil {
			return err
		}
	}
	return SwitchToNext(config.FS, config.Dir)
}

func copyNonDerived(config Config) error {
	live, err := open(config, liveName)
	if err != nil {
		return err
	}
	next, err := open(config, nextName)
	if err != nil {
		return errors.Join(err, live.Close())
	}
	from, to := live.Begin(), next.Begin()
	err = to.CopyNonDerived(from)
	if err == nil {
		err = to.Commit()
	}
	if err == nil {
		err = next.Sync()
	}
	from.Discard()
	to.Discard()
	return errors.Join(err, next.Close(), live.Close())
}

// finishSwitch installs state.next if it is complete.
func finishSwitch(fs FS, dir string) error {
	live, next, old := fs.PathJoin(dir, liveName), fs.PathJoin(dir, nextName), fs.PathJoin(dir, oldName)
	if _, err := fs.Stat(fs.PathJoin(next, readyName)); err != nil {
		// There is no complete state.next, but a crash may have left its marker in the live database.
		return removeSwitchMarker(fs, live)
	}
	if _, err := fs.Stat(live); err == nil {
		if err := fs.RemoveAll(old); err != nil {
			return fmt.Errorf("remove %s: %w", old, err)
		}
		if err := fs.Rename(live, old); err != nil {
			return fmt.Errorf("move %s to backup: %w", live, err)
		}
	}
	if err := fs.Rename(next, live); err != nil {
		return fmt.Errorf("install %s: %w", next, err)
	}
	if err := fsync.Dir(fs, dir); err != nil {
		return fmt.Errorf("sync directory %s: %w", dir, err)
	}
	return removeSwitchMarker(fs, live)
}

func removeSwitchMarker(fs FS, live string) error {
	marker := fs.PathJoin(live, readyName)
	if _, err := fs.Stat(marker); err != nil {
		return nil //nolint:nilerr // there is no marker to remove
	}
	if err := fs.Remove(marker); err != nil {
		return fmt.Errorf("remove marker of %s: %w", live, err)
	}
	return nil
}

// A deletingCleaner makes Pebble delete old write-ahead logs. Pebble would keep three for reuse, however small the state
// is, to make syncs a little faster. It has no option for that, but it reuses no files for an ArchiveCleaner.
type deletingCleaner struct {
	pebble.DeleteCleaner
	archiveMarker
}

// archiveMarker embeds ArchiveCleaner one level deeper, so that DeleteCleaner's methods take precedence.
type archiveMarker struct{ pebble.ArchiveCleaner }

// pebbleLogger passes on Pebble's errors.
type pebbleLogger struct {
	logger *slog.Logger
	path   string
	once   sync.Once // of fatal
	fatal  func(error)
}

// Infof implements pebble.Logger. It drops messages about routine work.
func (l *pebbleLogger) Infof(format string, args ...any) {}

// Errorf implements pebble.Logger.
func (l *pebbleLogger) Errorf(format string, args ...any) {
	l.logger.Warn("state database", "directory", l.path, "message", fmt.Sprintf(format, args...))
}

// Fatalf implements pebble.Logger. It must not return, so it ends the goroutine; the owner of the database stops the
// service.
func (l *pebbleLogger) Fatalf(format string, args ...any) {
	cause, _, _ := strings.Cut(fmt.Sprintf(format, args...), "\n") // without the stack
	l.once.Do(func() { l.fatal(fmt.Errorf("state database %s: %s", l.path, cause)) })
	runtime.Goexit()
}
