package kafka

import (
	"log/slog"
	"sync"
	"time"
)

// rateLimitedLogger limits how many log lines clients can cause.
type rateLimitedLogger struct {
	logger *slog.Logger

	mu          sync.Mutex // guards what follows
	windowStart time.Time
	written     int
	dropped     int
}

const (
	logWindow   = time.Minute
	maxLogLines = 20
)

// warn writes a line, unless maxLogLines were written within the current logWindow.
func (l *rateLimitedLogger) warn(message string, fields ...any) {
	l.mu.Lock()
	now := time.Now()
	if now.Sub(l.windowStart) >= logWindow {
		if l.dropped > 0 {
			fields = append(fields, "dropped_lines", l.dropped)
		}
		l.windowStart, l.written, l.dropped = now, 0, 0
	}
	if l.written == maxLogLines {
		l.dropped++
		l.mu.Unlock()
		return
	}
	l.written++
	l.mu.Unlock()
	l.logger.Warn(message, fields...)
}
