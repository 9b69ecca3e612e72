package httpserver

import (
	"io"
	"time"
)

// WithWriteTimeout returns the writer of a stream with another limit than Config.WriteTimeout, for a
// client that has reason to pause.
func WithWriteTimeout(w io.WriteCloser, timeout time.Duration) io.WriteCloser {
	if stream, ok := w.(*streamWriter); ok {
		stream.timeout = timeout
		return stream
	}
	return w
}
