package blob

import (
	"context"
	"errors"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

func TestHungMountHoldsNoCaller(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m, back := newMount(Directory(t.TempDir())), make(chan error)
		var hung atomic.Int32
		for range 2 * maxMountCalls {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if err := m.await(ctx, func() error { hung.Add(1); return <-back }); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v, want a timeout", err)
			}
			cancel()
		}
		close(back)
		if err := m.Put(t.Context(), "key", nil); err != nil || hung.Load() != maxMountCalls {
			t.Errorf("got %v after %d hung calls", err, hung.Load())
		}
	})
}

func TestAbandonedPutLeavesNoFile(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		ctx, cancel := context.WithTimeout(WithPace(t.Context(), time.Hour), time.Second)
		defer cancel()
		turn := paceOf(ctx).turn
		turn <- struct{}{} // The upload hangs before its first write.
		err := Interruptible(Directory(dir)).Put(ctx, "key", make([]byte, 2*StepBytes))
		<-turn
		synctest.Wait()
		if files, _ := os.ReadDir(dir); !errors.Is(err, context.DeadlineExceeded) || len(files) > 0 {
			t.Errorf("got %v and the files %v", err, files)
		}
	})
}

func TestMountExplainsDeniedAccess(t *testing.T) {
	for cause, want := range map[error]string{syscall.EACCES: "user ID", syscall.EROFS: "ReadWritePaths"} {
		if err := newMount("").await(t.Context(), func() error { return cause }); !errors.Is(err, cause) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
