package httpserver

import (
	"errors"
	"os"
	"time"
)

// WatchClient notices a client that disconnects while the handler waits. The handler must have read the
// body, and must call stop once before it returns. stop reports whether the client has left.
func (r *Request) WatchClient() (stop func() (left bool)) { return r.OnDeparture(func() {}) }

// OnDeparture is WatchClient, and also calls leave from another goroutine as soon as the client has left.
func (r *Request) OnDeparture(leave func()) (stop func() (left bool)) {
	served, ok := r.HTTP.Conn().(*conn)
	if !ok || len(served.early) > 0 {
		return func() bool { return false }
	}
	// A deadline fails only on a closed connection, which ends the read too.
	_ = served.SetReadDeadline(time.Time{})
	ended := make(chan bool, 1)
	go func() { // ends with stop
		var first [1]byte
		n, err := served.Conn.Read(first[:])
		served.early = first[:n]
		left := err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
		if left {
			leave()
		}
		ended <- left
	}()
	return func() bool {
		_ = served.SetReadDeadline(time.Unix(1, 0))
		left := <-ended
		_ = served.SetReadDeadline(time.Time{}) // fasthttp sets its own for the next request.
		return left
	}
}
