package log

import (
	"context"
	"log/slog"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

// blockingHandler simulates a log file on a hanging disk.
type blockingHandler struct {
	slog.Handler
	free chan struct{}
}

func (h *blockingHandler) Handle(context.Context, slog.Record) error {
	<-h.free
	return nil
}

func (h *blockingHandler) Enabled(context.Context, slog.Level) bool { return true }

// Fatal is called before the error is logged, since the process's log file may be on the disk that hangs.
func TestFatalDoesNotWaitForLogging(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := &blockingHandler{Handler: slog.DiscardHandler, free: make(chan struct{})}
		config := testConfig(vfs.NewMem())
		config.Logger = slog.New(h)
		config.Fatal = func(error) { close(h.free) }
		l := open(t, config)
		go l.fail(errDisk)
		<-h.free
	})
}
