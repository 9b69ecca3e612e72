package command

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// storageNoteInterval is the time between two notes of a StorageWait.
const storageNoteInterval = time.Minute

// A StorageWait says why a command waits while a node cannot use its tier or its disk. The clients retry
// that error forever, and show it only to their loggers, so a StorageWait is a kgo.Logger and a slog.Handler.
type StorageWait struct {
	Out io.Writer

	mu     sync.Mutex // guards saidAt and Out
	saidAt time.Time
}

func (w *StorageWait) inspect(value any) {
	text := fmt.Sprint(value)
	if !strings.Contains(text, kerr.KafkaStorageError.Message) && !strings.Contains(text, "storage error") {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Since(w.saidAt) >= storageNoteInterval {
		w.saidAt = time.Now()
		fmt.Fprintln(w.Out, "waiting: a node cannot use its tier or its disk; 'stela cluster health' names the cause")
	}
}

// Level implements kgo.Logger.
func (*StorageWait) Level() kgo.LogLevel { return kgo.LogLevelInfo }

// Log implements kgo.Logger.
func (w *StorageWait) Log(_ kgo.LogLevel, _ string, keyvals ...any) {
	for i := 1; i < len(keyvals); i += 2 {
		if keyvals[i-1] == "why" {
			w.inspect(keyvals[i])
		}
	}
}

// Enabled implements slog.Handler.
func (*StorageWait) Enabled(context.Context, slog.Level) bool { return true }

// Handle implements slog.Handler.
func (w *StorageWait) Handle(_ context.Context, r slog.Record) error {
	for a := range r.Attrs {
		if a.Key == "error" || a.Key == "why" {
			w.inspect(a.Value)
		}
	}
	return nil
}

// WithAttrs implements slog.Handler.
func (w *StorageWait) WithAttrs([]slog.Attr) slog.Handler { return w }

// WithGroup implements slog.Handler.
func (w *StorageWait) WithGroup(string) slog.Handler { return w }
