package log

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/private"
	"github.com/stela-db/stela/log/segment"
)

const (
	ballastFileBytes = 4 << 20
	maxBallastFiles  = 16
	// ballastDiskDivisor limits the ballast to this fraction of the disk, but at least one file.
	ballastDiskDivisor = 64
	// ballastFreeFactor is how many times its size must be free for the ballast to be created.
	ballastFreeFactor = 4
	ballastSuffix     = ".ballast"
	// ballastRefillInterval is the interval between attempts to complete the ballast.
	ballastRefillInterval = 10 * time.Second
	// diskFullRetryInterval is the wait before a write is retried when the disk is full and the ballast used up.
	diskFullRetryInterval = 200 * time.Millisecond
	// compactionBackoff is how long compactions are paused after one found the disk full.
	compactionBackoff = 30 * time.Second
)

// A Ballast reserves disk space that other programs cannot take. Its files are deleted one by one when a required
// write, such as a vote, a snapshot or the index, finds the disk full, and created again when there is space. All
// methods are safe for concurrent use.
type Ballast struct {
	fs      FS
	dir     string
	logger  *slog.Logger
	closing chan struct{} // closed by Close; ends waits for disk space

	mu                 sync.Mutex // guards the fields below
	files              []string
	targetFiles        int
	refill             *time.Timer // nil if the ballast is complete
	loggedAt           time.Time   // last message about waiting for disk space
	noCompactionBefore time.Time   // end of the pause after a compaction found the disk full
	closed             bool
}

// EmptyBallast returns a ballast that reserves nothing. Required writes still wait for space on a full disk.
func EmptyBallast(fs FS, dir string, logger *slog.Logger) *Ballast {
	return &Ballast{fs: fs, dir: dir, logger: logger, closing: make(chan struct{})}
}

// OpenBallast creates the ballast in its own directory if there is enough free space. On a full disk it uses the
// files that are left.
func OpenBallast(fs FS, dir string, logger *slog.Logger) *Ballast {
	b := EmptyBallast(fs, dir, logger)
	names, err := fs.List(dir)
	if err != nil { // it does not exist yet; on a full disk, refillFiles creates it later
		_ = fs.MkdirAll(dir, private.DirMode)
	}
	for _, name := range names {
		if strings.HasSuffix(name, ballastSuffix) {
			b.files = append(b.files, fs.PathJoin(dir, name))
		}
	}
	b.refillFiles()
	return b
}

// refillFiles creates missing files if there is enough free space, and schedules another attempt if some are
// still missing.
func (b *Ballast) refillFiles() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return
	}
	usage, err := b.fs.GetDiskUsage(b.dir)
	if err != nil {
		return // unknown usage: assume that the disk never fills up
	}
	b.targetFiles = int(min(maxBallastFiles, max(1, usage.TotalBytes/ballastDiskDivisor/ballastFileBytes)))
	for i := 0; len(b.files) < b.targetFiles && usage.AvailBytes > uint64(ballastFreeFactor*b.targetFiles*ballastFileBytes); i++ {
		name := b.fs.PathJoin(b.dir, fmt.Sprintf("%02d%s", i, ballastSuffix))
		if _, err := b.fs.Stat(name); err == nil {
			continue
		}
		if err := b.createFile(name); err != nil {
			b.logger.Warn("cannot create disk ballast", "file", name, "error", err)
			break
		}
		b.files = append(b.files, name)
		usage.AvailBytes -= ballastFileBytes
	}
	b.refill = nil
	if len(b.files) < b.targetFiles {
		b.refill = time.AfterFunc(ballastRefillInterval, b.refillFiles) // until Close
	}
}

// createFile creates a ballast file.
func (b *Ballast) createFile(name string) error {
	file, err := b.fs.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if err = file.Preallocate(0, ballastFileBytes); segment.CannotPreallocate(err) {
		_, err = io.CopyN(file, rand.Reader, ballastFileBytes) // Zeros might be compressed, and reserve nothing.
	}
	if err = errors.Join(err, file.Close()); err != nil {
		return errors.Join(err, b.fs.Remove(name))
	}
	return nil
}

// deleteOne deletes a ballast file. It returns false if there is none.
func (b *Ballast) deleteOne() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for len(b.files) > 0 {
		name := b.files[len(b.files)-1]
		b.files = b.files[:len(b.files)-1]
		if b.refill == nil && !b.closed {
			b.refill = time.AfterFunc(ballastRefillInterval, b.refillFiles) // until Close
		}
		if err := b.fs.Remove(name); err != nil {
			b.logger.Warn("disk full and the ballast cannot be released", "file", name, "error", err)
			continue
		}
		b.logger.Warn("disk full: using the ballast for required writes", "directory", b.dir, "left", len(b.files)*ballastFileBytes)
		return true
	}
	return false
}

// wait waits before a write to a full disk is retried. It returns false after Close.
func (b *Ballast) wait() bool {
	b.mu.Lock()
	if now := time.Now(); now.Sub(b.loggedAt) > time.Minute {
		b.loggedAt = now
		b.logger.Error("disk full: writes resume when space is free; delete a topic or other files", "directory", b.dir)
	}
	b.mu.Unlock()
	timer := time.NewTimer(diskFullRetryInterval)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-b.closing:
		return false
	}
}

// Close ends all waits for disk space. Later writes to a full disk fail once the ballast is used up.
func (b *Ballast) Close() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return nil
	}
	b.closed = true
	close(b.closing)
	if b.refill != nil {
		b.refill.Stop()
	}
	return nil
}

// FS returns a file system for required writes, which use the ballast if the disk is full. Once it is used up
// they fail or, if wait is set, wait for free space; then they fail only after Close, with an error that also
// wraps os.ErrClosed.
func (b *Ballast) FS(wait bool) vfs.FS { return &ballastFS{FS: b.fs, ballast: b, wait: wait} }

type ballastFS struct {
	vfs.FS
	ballast *Ballast
	wait    bool
}

// Unwrap implements vfs.FS.
func (f *ballastFS) Unwrap() vfs.FS { return f.FS }

// retry repeats a call that fails because the disk is full.
func (f *ballastFS) retry(call func() error) error {
	for {
		err := call()
		switch {
		case err == nil || !isFull(err):
			return err
		case f.ballast.deleteOne():
		case !f.wait:
			return call() // Another write may have released the last file since this one failed.
		case !f.ballast.wait():
			return fmt.Errorf("%w: %w", os.ErrClosed, err)
		}
	}
}

// isCompaction reports whether a file is written by a Pebble compaction, which needs much space and can wait.
func isCompaction(category vfs.DiskWriteCategory) bool {
	return category == "pebble-compaction" || category == "pebble-blob-file-rewrite"
}

// waitToCompact blocks while the disk lacks space for compactions.
func (b *Ballast) waitToCompact() {
	for {
		b.mu.Lock()
		usage, err := b.fs.GetDiskUsage(b.dir)
		isLow := err == nil && usage.AvailBytes < uint64(b.targetFiles*ballastFileBytes) || time.Now().Before(b.noCompactionBefore)
		b.mu.Unlock()
		if !isLow || !b.wait() {
			return
		}
	}
}

// Create implements vfs.FS.
func (f *ballastFS) Create(name string, category vfs.DiskWriteCategory) (file vfs.File, err error) {
	if isCompaction(category) {
		f.ballast.waitToCompact()
		if file, err = f.FS.Create(name, category); err != nil {
			return nil, err
		}
		return &compactionFile{file, f.ballast}, nil
	}
	err = f.retry(func() error { file, err = f.FS.Create(name, category); return err })
	return f.file(file, err)
}

func (f *ballastFS) file(file vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &ballastFile{file, f}, nil
}

// OpenReadWrite implements vfs.FS.
func (f *ballastFS) OpenReadWrite(name string, category vfs.DiskWriteCategory, options ...vfs.OpenOption) (file vfs.File, err error) {
	err = f.retry(func() error { file, err = f.FS.OpenReadWrite(name, category, options...); return err })
	return f.file(file, err)
}

// ReuseForWrite implements vfs.FS.
func (f *ballastFS) ReuseForWrite(oldName, newName string, category vfs.DiskWriteCategory) (file vfs.File, err error) {
	err = f.retry(func() error { file, err = f.FS.ReuseForWrite(oldName, newName, category); return err })
	return f.file(file, err)
}

// Link implements vfs.FS.
func (f *ballastFS) Link(oldName, newName string) error {
	return f.retry(func() error { return f.FS.Link(oldName, newName) })
}

// Rename implements vfs.FS.
func (f *ballastFS) Rename(oldName, newName string) error {
	return f.retry(func() error { return f.FS.Rename(oldName, newName) })
}

// MkdirAll implements vfs.FS.
func (f *ballastFS) MkdirAll(dir string, mode os.FileMode) error {
	return f.retry(func() error { return f.FS.MkdirAll(dir, mode) })
}

type ballastFile struct {
	vfs.File
	fs *ballastFS
}

// Write implements vfs.File.
func (f *ballastFile) Write(b []byte) (written int, err error) {
	err = f.fs.retry(func() error {
		n, err := f.File.Write(b[written:])
		written += n
		return err
	})
	return written, err
}

// WriteAt implements vfs.File.
func (f *ballastFile) WriteAt(b []byte, offset int64) (written int, err error) {
	err = f.fs.retry(func() error {
		n, err := f.File.WriteAt(b[written:], offset+int64(written))
		written += n
		return err
	})
	return written, err
}

// compactionFile pauses further compactions when it finds the disk full.
type compactionFile struct {
	vfs.File
	ballast *Ballast
}

// Write implements vfs.File.
func (f *compactionFile) Write(b []byte) (int, error) {
	n, err := f.File.Write(b)
	if err != nil && isFull(err) {
		f.ballast.mu.Lock()
		f.ballast.noCompactionBefore = time.Now().Add(compactionBackoff)
		f.ballast.mu.Unlock()
	}
	return n, err
}
