package log

import (
	"errors"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
)

// When a paused process resumes, a disk call may have returned although its timeout has expired as well.
func TestPausedProcessIsNoHungDisk(t *testing.T) {
	var failure error
	g := NewWatchdog(80*time.Hour, func(err error) { failure = err }) // its own timer never fires
	now := time.Now()
	step := func(after time.Duration) {
		now = now.Add(after)
		g.step(now)
	}
	g.Start("a sync", 0)
	for range 3 {
		step(1000 * time.Hour) // paused each time
	}
	g.End()
	step(1000 * time.Hour)
	if failure != nil {
		t.Fatalf("a pause was taken for a hung disk: %v", failure)
	}
	now = time.Now()
	g.Start("the next sync", 0)
	for range 100 {
		step(time.Minute) // timers of the previous call that were stopped too late
	}
	if failure != nil || g.hasFired() {
		t.Fatalf("the timeout of a previous call was counted: %v", failure)
	}
	for range watchdogSteps - 1 {
		step(10 * time.Hour)
	}
	if failure != nil {
		t.Fatalf("too early: %v", failure)
	}
	step(10 * time.Hour)
	if !errors.Is(failure, ErrHung) || !g.hasFired() {
		t.Errorf("a disk that hangs: %v", failure)
	}
	failure = nil
	step(10 * time.Hour)
	if failure != nil {
		t.Errorf("reported twice: %v", failure)
	}
	g.End()
}

// The timeout grows with the amount of data: a disk may be slow, but not hang.
func TestSlowDiskIsNoHungDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs, fault := faulty()
		config := testConfig(fs)
		config.SegmentBytes = 16 << 20
		config.Fatal = func(error) {}
		l := open(t, config)
		s := l.Shard(1)
		appendAll(t, s, entry(1, 1, 10))
		slow := func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileSyncData {
				time.Sleep(4 * defaultHangTimeout)
			}
			return nil
		}
		fault.Store(&slow)
		var entries []Entry
		for i := range record.Index(8) {
			entries = append(entries, entry(2+i, 1, 1<<20))
		}
		appendAll(t, s, entries...)
		if err := s.Append([]Entry{entry(10, 1, 10)}); err != nil {
			t.Fatal(err)
		}
		if err := s.WaitDurable(10); !errors.Is(err, ErrHung) {
			t.Errorf("8 s for a small entry: %v", err)
		}
		fault.Store(nil)
		time.Sleep(time.Minute)
	})
}

// TestHungStable checks that a hanging StableStore ends the log, and a slow one does not.
func TestHungStable(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs, fault := faulty()
		config := testConfig(fs)
		failed := make(chan error, 1)
		config.Fatal = func(err error) { failed <- err }
		l := open(t, config)
		stable, err := OpenStableStore(fs, "vote")
		if err != nil {
			t.Fatal(err)
		}
		l.WatchStable(stable)
		takes := func(d time.Duration) {
			slow := func(op errorfs.Op) error {
				if op.Kind == errorfs.OpFileSyncData {
					time.Sleep(d)
				}
				return nil
			}
			fault.Store(&slow)
		}
		takes(defaultHangTimeout * 3 / 4) // twice, which together exceed the timeout
		for range recentSyncs {
			if err := stable.SetUint64([]byte("term"), 1); err != nil {
				t.Fatal(err)
			}
		}
		if len(failed) > 0 || l.TypicalSync() != defaultHangTimeout*3/4 {
			t.Errorf("slow syncs: %d failures, typically %v", len(failed), l.TypicalSync())
		}
		takes(time.Minute)
		go func() { _ = stable.SetUint64([]byte("term"), 2) }() // ends after two minutes
		time.Sleep(defaultHangTimeout + time.Second)
		select {
		case err := <-failed:
			if !errors.Is(err, ErrHung) {
				t.Error(err)
			}
		default:
			t.Error("a hung sync was not noticed")
		}
		time.Sleep(5 * time.Minute)
		fault.Store(nil)
		if err := stable.Close(); err != nil {
			t.Error(err)
		}
	})
}
