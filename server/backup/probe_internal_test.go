package backup

import (
	"context"
	"errors"
	"log/slog"
	"syscall"
	"testing"

	"github.com/stela-db/stela/internal/blob"
)

type rejectingStore struct {
	blob.Store

	err error
}

func (s rejectingStore) Put(context.Context, string, []byte) error { return s.err }

func TestProbeOfADirectoryDoubtsOnlyAWrongSetup(t *testing.T) {
	for err, isDoubted := range map[error]bool{
		errors.New("there are no credentials"): true, syscall.EROFS: true, syscall.ENOSPC: false, blob.ErrGaveUp: false,
	} {
		dir := blob.Directory(t.TempDir())
		guard := &mountGuard{dir: rejectingStore{dir, err}, reminder: blob.OpenReminder("", "", "")}
		a := &Archiver{config: Config{Logger: slog.New(slog.DiscardHandler), Ready: func() error { return nil }}, store: &meteredStore{guard: guard}}
		a.checkMount(t.Context(), nil)
		if stats := a.Stats(); (stats.Doubt != "") != isDoubted || stats.Problem != stats.Doubt {
			t.Errorf("after %q: %+v", err, stats)
		}
		guard.dir = dir
		a.checkMount(t.Context(), nil)
		if stats := a.Stats(); stats.Doubt != "" || stats.Problem != "" {
			t.Errorf("after the repair of %q: %+v", err, stats)
		}
	}
}
