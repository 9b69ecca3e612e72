package blob

import (
	"context"
	"time"

	"github.com/stela-db/stela/internal/sleep"
)

// StepBytes is how much paced work handles at a time. A sync of the log waits for no more than that.
const StepBytes = 512 << 10

type paceKey struct{}

type pace struct {
	until time.Time
	turn  chan struct{}
}

// WithPace returns a context whose uploads leave the disk and the processor to other work for half of the time.
// After the limit they go at full speed, so that they keep up with any load.
func WithPace(ctx context.Context, limit time.Duration) context.Context {
	return context.WithValue(ctx, paceKey{}, &pace{time.Now().Add(limit), make(chan struct{}, 1)})
}

// paceOf returns nil unless the work is paced now.
func paceOf(ctx context.Context) *pace {
	if p, ok := ctx.Value(paceKey{}).(*pace); ok && time.Now().Before(p.until) {
		return p
	}
	return nil
}

// Rest waits for as long as a step has taken, if the work is paced.
func Rest(ctx context.Context, stepStart time.Time) {
	if p := paceOf(ctx); p != nil {
		_ = sleep.For(ctx, min(time.Since(stepStart), time.Until(p.until))) // The next upload fails if ctx has ended.
	}
}
