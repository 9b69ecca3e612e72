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

// storageNoteInterval is the time between two equal notes of a StorageWait.
const storageNoteInterval = time.Minute

// A StorageWait says why a command waits for a node's tier or its disk. The clients retry
// such errors forever, and show them only to their loggers, so a StorageWait is a kgo.Logger and a slog.Handler.
type StorageWait struct {
	Out io.Writer

	mu     sync.Mutex           // guards saidAt and Out
	saidAt map[string]time.Time // by note
}

func (w *StorageWait) inspect(value any) {
	var note string
	switch text := fmt.Sprint(value); {
	case strings.Contains(text, "being loaded from the tier"): // The tier may only be slow.
		note = "waiting: a node is loading old records from the tier"
	case strings.Contains(text, kerr.KafkaStorageError.Message), strings.Contains(text, "storage error"):
		note = "waiting: a node cannot use its tier or its disk; 'stela cluster health' names the cause"
	default:
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Since(w.saidAt[note]) >= storageNoteInterval {
		if w.saidAt == nil {
			w.saidAt = map[string]time.Time{}
		}
		w.saidAt[note] = time.Now()
		fmt.Fprintln(w.Out, note)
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
