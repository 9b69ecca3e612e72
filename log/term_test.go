package log

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

// WaitDurableIn fails if the entry is replaced, before or during the wait.
func TestWaitDurableInKnowsTheTerm(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, hold, release := newHeldSyncLog(t, testConfig(vfs.NewMem()))
		s := l.Shard(1)
		appendAll(t, s, entry(1, 1, 10))
		hold()
		if err := s.Append([]Entry{entry(2, 1, 10)}); err != nil {
			t.Fatal(err)
		}
		waiting := make(chan error, 1)
		go func() { waiting <- s.WaitDurableIn(2, 1) }()
		synctest.Wait()
		if err := s.Truncate(2); err != nil {
			t.Fatal(err)
		}
		if err := s.Append([]Entry{entry(2, 2, 10)}); err != nil {
			t.Fatal(err)
		}
		release()
		release()
		if err := <-waiting; !errors.Is(err, ErrNotFound) {
			t.Errorf("wait for an entry that was taken back: %v", err)
		}
		if err := s.WaitDurableIn(2, 1); !errors.Is(err, ErrNotFound) {
			t.Errorf("the same, late: %v", err)
		}
		if err := s.WaitDurableIn(2, 2); err != nil {
			t.Errorf("the entry that is there: %v", err)
		}
	})
}

// An entry is not durable just because the one that it replaces was.
func TestTruncateLowersTheDurableIndex(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, hold, release := newHeldSyncLog(t, testConfig(vfs.NewMem()))
		s := l.Shard(1)
		appendAll(t, s, entry(1, 1, 10), entry(2, 1, 10))
		hold()
		if err := errors.Join(s.Truncate(2), s.Append([]Entry{entry(2, 2, 10)})); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if got := s.Durable(); got != 1 {
			t.Errorf("durable up to entry %d before the sync, want 1", got)
		}
		release()
		release()
		if err := s.WaitDurableIn(2, 2); err != nil {
			t.Error(err)
		}
	})
}
