package bench

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"time"

	"github.com/stela-db/stela/internal/sleep"
)

const (
	// maxUnwrittenBytes is the maximum size of dirty pages in the page cache when a run starts.
	maxUnwrittenBytes = 32_000_000
	// maxIdleWait is the maximum time that a run waits for an idle disk.
	maxIdleWait = time.Minute
	// idlePollInterval is how often it checks the disk.
	idlePollInterval = 100 * time.Millisecond
	// minQuietTime is how long the disk must have been undisturbed. It exceeds the two seconds
	// between Linux's reports of free pages to a hypervisor, each of which can stall the disk.
	minQuietTime = 2500 * time.Millisecond
	// The disk is disturbed if its free space changes by more than maxQuietChange bytes, as when a
	// system deletes a topic's files late, or if syncing one page takes more than maxQuietSync.
	maxQuietChange = 16_000_000
	maxQuietSync   = 50 * time.Millisecond
)

// waitForIdleDisk waits until the data of the previous run is written to disk, its deleted files are
// gone and the memory that cached them is returned, so that they do not slow down the next run.
// Quick runs do not wait.
func (r *run) waitForIdleDisk(ctx context.Context) error {
	if r.Quick {
		return ctx.Err()
	}
	r.reportProgress("settle", 0)
	// Without this command the kernel writes the data later.
	_ = exec.CommandContext(ctx, "sync").Run()
	file, err := os.CreateTemp(r.Data, "settle-")
	if err != nil {
		return err
	}
	page, free := make([]byte, probePage), freeBytes(r.Data)
	err = awaitQuiet(ctx, func() (bool, error) {
		start := time.Now()
		_, err := file.WriteAt(page, 0)
		err = errors.Join(err, syncData(file))
		disturbed := time.Since(start) > maxQuietSync || r.kernel.Unwritten() > maxUnwrittenBytes
		if now := freeBytes(r.Data); max(now-free, free-now) > maxQuietChange {
			free, disturbed = now, true
		}
		return disturbed, err
	})
	return errors.Join(err, file.Close(), os.Remove(file.Name()))
}

// awaitQuiet returns once disturbed has reported false for minQuietTime, or after maxIdleWait.
func awaitQuiet(ctx context.Context, disturbed func() (bool, error)) error {
	for start, since := time.Now(), time.Now(); time.Since(start) < maxIdleWait && time.Since(since) < minQuietTime; {
		if err := sleep.For(ctx, idlePollInterval); err != nil {
			return err
		}
		switch is, err := disturbed(); {
		case err != nil:
			return err
		case is:
			since = time.Now()
		}
	}
	return nil
}
