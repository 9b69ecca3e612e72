package httpserver

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/valyala/fasthttp"
)

// streamCloseTimeout is how long a stream has for its last writes when the server closes.
const streamCloseTimeout = 500 * time.Millisecond

// ErrTooManyStreams says that the server, or the client's address, has reached its limit of streams.
var ErrTooManyStreams = errors.New("too many open streams")

// Stream makes the response one without an end. After the handler has returned nil, the server
// sends the response's headers and calls body, and it closes the connection when body returns.
//
// body must not use the Request. Its context ends when the server closes, and Config.WriteTimeout
// applies to each write. The connection counts towards Config.MaxStreams instead of MaxConnections,
// so that streams cannot lock out other requests, and it keeps none of fasthttp's buffers.
func (r *Request) Stream(body func(context.Context, io.WriteCloser)) error {
	served, ok := r.HTTP.Conn().(*conn)
	if !ok || !r.server.conns.moveToStreams(served) {
		return ErrTooManyStreams
	}
	r.HTTP.Response.SetConnectionClose() // also if the handler still fails
	r.stream = body
	return nil
}

// detach takes the connection of a request that has called Stream away from fasthttp.
func (s *Server) detach(r *Request, served *conn) {
	head := []byte("HTTP/1.1 200 OK\r\nDate: " + time.Now().UTC().Format(http.TimeFormat) + "\r\n")
	for name, value := range r.HTTP.Response.Header.All() {
		if string(name) != fasthttp.HeaderContentLength {
			head = append(append(append(append(head, name...), ": "...), value...), "\r\n"...)
		}
	}
	head = append(head, "\r\n"...)
	body := r.stream
	served.last = nil
	served.stream = func() {
		defer served.Conn.Close()
		defer func() {
			if cause := recover(); cause != nil {
				s.config.Metrics.Panics.Add(1)
				s.config.Logger.Error("http stream panicked", "panic", cause, "stack", string(debug.Stack()))
			}
		}()
		// A client that has stopped reading must not hold up the shutdown.
		w := &streamWriter{conn: served.Conn, timeout: s.config.WriteTimeout}
		stop := context.AfterFunc(s.ctx, func() { time.AfterFunc(streamCloseTimeout-w.blockedFor(), func() { served.Conn.Close() }) })
		defer stop()
		if _, err := w.Write(head); err == nil {
			body(s.ctx, w)
		}
	}
	r.HTTP.HijackSetNoResponse(true)
	r.HTTP.Hijack(func(net.Conn) {})
}

// Close leaves the connection open when fasthttp is done with it, if it carries a stream or lingers.
func (c *conn) Close() error {
	if c.stream != nil || c.lingers {
		return nil
	}
	return c.Conn.Close()
}

type streamWriter struct {
	conn    net.Conn
	timeout time.Duration
	started atomic.Int64 // of the write in progress, in nanoseconds of Unix time; 0 between writes
}

func (w *streamWriter) blockedFor() time.Duration {
	if started := w.started.Load(); started != 0 {
		return max(0, time.Since(time.Unix(0, started)))
	}
	return 0
}

func (w *streamWriter) Write(p []byte) (int, error) {
	now := time.Now()
	w.started.Store(now.UnixNano())
	defer w.started.Store(0)
	if err := w.conn.SetWriteDeadline(now.Add(w.timeout)); err != nil {
		return 0, err
	}
	return w.conn.Write(p)
}

// Close disconnects the client. It may be called during a Write, which then fails.
func (w *streamWriter) Close() error { return w.conn.Close() }

// moveToStreams counts a connection as a stream from now on, if the limits allow it.
func (c *connections) moveToStreams(served *conn) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.streams) >= c.config.MaxStreams || served.ip.IsValid() && c.streamsPerIP[served.ip] >= c.config.MaxStreamsPerIP {
		return false
	}
	c.forget(served)
	c.streams[served] = struct{}{}
	c.streamsPerIP[served.ip]++
	return true
}

// IsStream reports whether a call of Stream has succeeded.
func (r *Request) IsStream() bool { return r.stream != nil }
