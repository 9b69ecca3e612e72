package framework

import (
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// repeatWarningAfter is how long the log is spared a warning that it already has.
	repeatWarningAfter = time.Minute
	// maxWarnings bounds the different warnings in that time.
	maxWarnings = 10
	// stallLifetime is longer than the pause of a goroutine that waits for something.
	stallLifetime = 3 * time.Second
)

// A throttle keeps a failure that is retried from flooding the log.
type throttle struct {
	mu     sync.Mutex // guards logged
	logged map[string]time.Time
}

func (t *throttle) allows(text string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.logged, func(_ string, at time.Time) bool { return time.Since(at) >= repeatWarningAfter })
	if _, known := t.logged[text]; known || len(t.logged) >= maxWarnings {
		return false
	}
	if t.logged == nil {
		t.logged = map[string]time.Time{}
	}
	t.logged[text] = time.Now()
	return true
}

// A stall says why work waits. The goroutine that waits keeps reporting it.
type stall struct {
	reason   string
	reported time.Time
}

// notices are what the parts of a session have to tell the operator.
type notices struct {
	logger    *slog.Logger
	stall     atomic.Pointer[stall]
	stalls    throttle
	warning   atomic.Pointer[string] // why the instances cannot share their work
	attention atomic.Pointer[string] // what is wrong with a store that keeps folding
	trouble   atomic.Pointer[error]  // why the store makes no progress
}

// warn logs a limitation and keeps it for the status.
func (n *notices) warn(cause error, format string, args ...any) {
	detail := fmt.Sprintf(format, args...)
	n.warning.Store(&detail)
	n.logger.Warn("instances cannot share their work", "detail", detail, "error", cause)
}

// reportStall puts a reason into the log and the status.
func (n *notices) reportStall(reason string) {
	n.stall.Store(&stall{reason, time.Now()})
	if n.stalls.allows(reason) {
		n.logger.Warn("the service is waiting", "reason", reason)
	}
}

// stallReason returns why work waits, or "".
func (n *notices) stallReason() string {
	if last := n.stall.Load(); last != nil && time.Since(last.reported) < stallLifetime {
		return last.reason
	}
	return ""
}
