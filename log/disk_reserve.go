package log

import (
	"fmt"
	"math"
	"sync"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/log/segment"
)

const (
	// reserveCheckInterval is the minimum interval between checks of the free disk space.
	reserveCheckInterval = time.Second
	// Disk space reserved for required writes, such as votes, retention, snapshots and the index: reserveSegments
	// segments, but on a small disk at most 1/reserveDivisor of it.
	reserveSegments = 4
	reserveDivisor  = 20
)

// reserve checks whether the disk is nearly full. New data must be rejected before the disk is completely full,
// because a flush of the index could then fail and end the node.
type reserve struct {
	mu       sync.Mutex // guards the fields below
	at       time.Time  // of the last check
	shortage error      // its result
}

// reservedBytes returns the reserved disk space.
func (c *Config) reservedBytes(usage vfs.DiskUsage) uint64 {
	return min(uint64(reserveSegments*c.SegmentBytes), usage.TotalBytes/reserveDivisor)
}

// checkSegmentFits returns an error if there is no space for another segment. Merely trying to create it would
// briefly take all free space. A segment that reserves nothing always fits.
func (c *Config) checkSegmentFits() error {
	usage, err := c.FS.GetDiskUsage(c.Dir)
	if err == nil && !c.NoReserve && usage.AvailBytes < uint64(c.SegmentBytes) {
		return fmt.Errorf("%d bytes free in %s, a segment needs %d: %w", usage.AvailBytes, c.Dir, c.SegmentBytes, syscall.ENOSPC)
	}
	return nil
}

// smallFileFS returns the file system for small files that must be written even if the disk is full.
func (c *Config) smallFileFS() FS {
	if c.Ballast == nil {
		return c.FS
	}
	return c.Ballast.FS(false)
}

// awaitDiskSpace waits before a write to a full disk is retried. It returns false if the log is closing or has
// failed.
func (l *Log) awaitDiskSpace() bool {
	var ending <-chan struct{}
	if l.config.Ballast != nil {
		ending = l.config.Ballast.closing
	}
	timer := time.NewTimer(diskFullRetryInterval)
	defer timer.Stop()
	select {
	case <-timer.C:
		return l.failure.err() == nil
	case <-ending:
	case <-l.closing:
	}
	return false
}

// AvailableBytes returns how many bytes of new entries fit on the disk before CheckSpace rejects them: the
// remainder of the active segment, and the segments that fit in the unreserved space.
func (l *Log) AvailableBytes() int64 {
	if l.CheckSpace() != nil {
		return 0
	}
	usage, err := l.config.FS.GetDiskUsage(l.config.Dir)
	if err != nil {
		return math.MaxInt64
	}
	size := l.config.SegmentBytes
	free := int64(0) // in the active segment; the next one is prepared, or about to be, and belongs to the reserve
	l.writer.mu.Lock()
	if _, offset := segment.SplitPosition(l.writer.end); !l.writer.mustRoll {
		free = max(0, size-offset)
	}
	l.writer.mu.Unlock()
	if reserved := l.config.reservedBytes(usage); usage.AvailBytes > reserved {
		free += int64(min((usage.AvailBytes-reserved)/uint64(size), math.MaxInt32)) * size
	}
	return free
}

// DiskSize returns the size of the file system that the log is on, and how many of its bytes are free: -1 if it cannot tell.
// Like the percentage of df, the size leaves out reserved blocks, which would otherwise look used.
func (l *Log) DiskSize() (total, free int64) {
	usage, err := l.config.FS.GetDiskUsage(l.config.Dir)
	if err != nil {
		return -1, -1
	}
	return int64(min(usage.UsedBytes+usage.AvailBytes, math.MaxInt64)), int64(min(usage.AvailBytes, math.MaxInt64))
}

// UsedShare returns how full the file system is, from 0 to 1, or 0 if it cannot tell.
func (l *Log) UsedShare() float64 {
	total, free := l.DiskSize()
	if total <= 0 {
		return 0
	}
	return float64(total-free) / float64(total)
}

// err returns why new data should be rejected, or nil if there is space or the file system cannot tell.
func (r *reserve) err(config *Config) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.at.IsZero() && time.Since(r.at) < reserveCheckInterval {
		return r.shortage
	}
	r.at, r.shortage = time.Now(), nil
	usage, err := config.FS.GetDiskUsage(config.Dir)
	if err != nil {
		return nil
	}
	if reserved := config.reservedBytes(usage); usage.AvailBytes < reserved {
		r.shortage = fmt.Errorf("%d bytes free in %s, %d reserved for required writes; delete a topic or free disk space: %w", usage.AvailBytes, config.Dir, reserved, syscall.ENOSPC)
	}
	return r.shortage
}
