package web

import (
	"context"
	"time"
)

// watchDelay spares most requests the goroutine and the system calls that watch a connection.
const watchDelay = 100 * time.Millisecond

// WhileConnected returns a context that also ends when the caller closes its connection. The handler
// must call stop once before it returns.
func (r *Request) WhileConnected() (ctx context.Context, stop func()) {
	ctx, cancel := context.WithCancel(r.Context())
	watching := make(chan func() bool, 1)
	timer := time.AfterFunc(watchDelay, func() { watching <- r.request.OnDeparture(cancel) })
	return ctx, func() {
		if !timer.Stop() {
			(<-watching)()
		}
		cancel()
	}
}
