package blob

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"
)

type progressKey struct{}

// WithProgress returns a context whose requests call report whenever they advance: with the number of bytes
// that have moved, or with 0 when the store has accepted a request. The calls may be concurrent.
func WithProgress(ctx context.Context, report func(bytes int)) context.Context {
	return context.WithValue(ctx, progressKey{}, func(bytes int) {
		report(bytes)
		NoteProgress(ctx, bytes)
	})
}

// NoteProgress is how a Store reports that a request has advanced.
func NoteProgress(ctx context.Context, bytes int) {
	if report, ok := ctx.Value(progressKey{}).(func(int)); ok {
		report(bytes)
	}
}

// WithStallTimeout returns a context that ends once its requests have made no progress for a duration. Unlike a
// deadline, that tells an outage from a slow link, a large object or a long listing.
func WithStallTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(d, func() { cancel(stallError(d)) })
	return WithProgress(ctx, func(int) { timer.Reset(d) }), func() {
		timer.Stop()
		cancel(nil)
	}
}

type stallError time.Duration

func (e stallError) Error() string { return fmt.Sprintf("no progress for %s", time.Duration(e)) }

func (stallError) Unwrap() error { return context.DeadlineExceeded }

// whyEnded is ctx.Err, but names a stall. Other causes stay hidden, because the error of a parallel request
// must not pass for this one's.
func whyEnded(ctx context.Context) error {
	if stall, ok := errors.AsType[stallError](context.Cause(ctx)); ok {
		return stall
	}
	return ctx.Err()
}

// A steppedReader reads a file in steps, so that a slow mount shows its progress.
type steppedReader struct {
	ctx  context.Context
	file io.Reader
}

func (r steppedReader) Read(p []byte) (int, error) {
	n, err := r.file.Read(p[:min(len(p), StepBytes)])
	NoteProgress(r.ctx, n)
	return n, err
}
