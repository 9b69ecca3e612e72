package framework

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/internal/spans"
	"github.com/stela-db/stela/services/framework/internal/placement"
)

// An env is what all parts of a session run in. Its fields are set before any part starts.
type env struct {
	definition *Definition
	release    *admission
	client     *client.Client
	core       *Core
	logger     *slog.Logger
	tracer     spans.Tracer
	now        func() time.Time
	counts     *counts
	notices    *notices

	ctx        context.Context // ends with the session
	fail       func(error)     // ends the session; the first error counts
	background background

	// holder says which partitions the database has. It is nil unless the entity is divided, and is set before the fold starts.
	holder atomic.Pointer[placement.Holder]
}

// spawn runs a loop in the background. The session ends when the loop does.
func (e *env) spawn(loop func(context.Context) error) {
	e.background.start(func() { e.fail(loop(e.ctx)) })
}

// A restart is the reason for ending a session and starting the next one, which deals with the change.
type restart string

func (r restart) Error() string { return ErrNotReady.Error() + ": " + string(r) }
func (r restart) Unwrap() error { return ErrNotReady }

func isRestart(err error) bool { return errors.As(err, new(restart)) }

// counts are the metrics of a service over all its sessions.
type counts struct {
	folded, appended, decided atomic.Int64 // events folded and appended, inputs decided
	conflicts, duplicates     atomic.Int64
	refusedTimers             atomic.Int64
	replayed                  atomic.Int64 // events of streams that the instance does not hold
	backfills                 atomic.Int64 // taken by streams
	calls, callsFailed        atomic.Int64
	discardedCalls            atomic.Int64 // calls that refusals or erasures have ended
}

// background has goroutines that start at any time during a session and end with it.
type background struct {
	wait sync.WaitGroup

	mu     sync.Mutex // guards closed
	closed bool
}

// start runs work in a goroutine unless the session is ending.
func (b *background) start(work func()) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.closed {
		b.wait.Go(work)
	}
	return !b.closed
}

// close prevents further starts and waits for the running goroutines.
func (b *background) close() {
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
	b.wait.Wait()
}

// every calls step at each multiple of a period, until step fails or ctx ends.
func every(ctx context.Context, period time.Duration, step func() error) error {
	for sleep.UntilTick(ctx, period) == nil {
		if err := step(); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}
