// Package patience limits how long a read waits for cold records. A context's deadline cannot say that,
// because a read that must not wait for the tier may still wait for its leader.
package patience

import (
	"context"
	"time"
)

type key struct{}

// For returns a context whose reads fail with apierr.ErrLoading rather than wait for the tier after a
// duration. The downloads go on.
func For(ctx context.Context, d time.Duration) context.Context {
	return context.WithValue(ctx, key{}, time.Now().Add(d))
}

// None returns a context whose reads do not wait. It is for callers that hold what other requests need.
func None(ctx context.Context) context.Context { return For(ctx, 0) }

// Left returns how much longer reads may wait, if there is a limit.
func Left(ctx context.Context) (left time.Duration, limited bool) {
	end, limited := ctx.Value(key{}).(time.Time)
	if !limited {
		return 0, false
	}
	return max(0, time.Until(end)), true
}

// IsOver reports whether reads must not wait any longer.
func IsOver(ctx context.Context) bool {
	left, limited := Left(ctx)
	return limited && left == 0
}

// Bound returns the context in which to wait for the tier.
func Bound(ctx context.Context) (context.Context, context.CancelFunc) {
	if left, limited := Left(ctx); limited {
		return context.WithTimeout(ctx, left)
	}
	return ctx, func() {}
}
