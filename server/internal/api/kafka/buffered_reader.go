package kafka

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"
)

const (
	initialBufferBytes = 4 << 10
	largeBufferBytes   = 64 << 10
)

// errMalformed is wrapped by all errors about requests that cannot be decoded.
var errMalformed = errors.New("malformed request")

// connReader reads requests from a connection through a buffer.
type connReader struct {
	conn                net.Conn
	timeout             time.Duration // for each readStep bytes of a request
	largeBuffers        *sync.Pool    // of *[largeBufferBytes]byte, shared by all connections
	own                 []byte        // the small buffer, which is all that an idle connection keeps
	buffer              []byte        // own, or one of largeBuffers
	start               int           // buffer[start:end] was received and not yet consumed
	end                 int
	remaining           int // bytes of the current request that were not yet consumed
	bytesBeforeDeadline int // bytes that may still arrive before the deadline is extended
}

func newConnReader(conn net.Conn, timeout time.Duration, largeBuffers *sync.Pool) *connReader {
	own := make([]byte, initialBufferBytes)
	return &connReader{conn: conn, timeout: timeout, largeBuffers: largeBuffers, own: own, buffer: own}
}

// borrow returns a large buffer.
func (r *connReader) borrow() []byte {
	if b, ok := r.largeBuffers.Get().(*[largeBufferBytes]byte); ok {
		return b[:]
	}
	return make([]byte, largeBufferBytes)
}

// shrink returns to the small buffer. Both start and end must be 0.
func (r *connReader) shrink() {
	if len(r.buffer) == largeBufferBytes {
		r.largeBuffers.Put((*[largeBufferBytes]byte)(r.buffer))
		r.buffer = r.own
	}
}

// size waits until deadline for the four bytes that begin a request. If none of them has arrived by then, it
// returns os.ErrDeadlineExceeded and may be called again.
func (r *connReader) size(deadline time.Time) (uint32, error) {
	for r.end-r.start < 4 {
		if r.end == r.start {
			r.start, r.end, r.bytesBeforeDeadline = 0, 0, 0
			r.shrink()
			if err := r.conn.SetReadDeadline(deadline); err != nil {
				return 0, err
			}
		} else if err := r.extendDeadline(); err != nil {
			return 0, err
		}
		if err := r.fill(4); err != nil {
			if errors.Is(err, os.ErrDeadlineExceeded) && r.end > r.start {
				return 0, fmt.Errorf("%d bytes of a request's size: %w", r.end-r.start, io.ErrUnexpectedEOF)
			}
			return 0, err
		}
	}
	n := binary.BigEndian.Uint32(r.buffer[r.start:])
	r.start += 4
	r.bytesBeforeDeadline = 0
	return n, nil
}

// extendDeadline allows another timeout when readStep bytes have arrived since the last extension.
func (r *connReader) extendDeadline() error {
	if r.bytesBeforeDeadline > 0 {
		return nil
	}
	r.bytesBeforeDeadline = readStep
	return r.conn.SetReadDeadline(time.Now().Add(r.timeout))
}

// fill reads once from the connection. The buffer has room for at least want bytes after start.
func (r *connReader) fill(want int) error {
	if len(r.buffer)-r.start < want {
		target := r.buffer
		if want > len(target) {
			target = r.borrow()
		}
		r.end = copy(target, r.buffer[r.start:r.end])
		r.buffer, r.start = target, 0
	}
	n, err := r.conn.Read(r.buffer[r.end:])
	r.end += n
	r.bytesBeforeDeadline -= n
	if n > 0 {
		return nil
	}
	if err == nil {
		return io.ErrNoProgress
	}
	return err
}

// peek returns the next n bytes of the request without consuming them. They are valid until the next call. n
// is at most largeBufferBytes.
func (r *connReader) peek(n int) ([]byte, error) {
	if n > r.remaining {
		return nil, fmt.Errorf("%d bytes of %d that are left: %w", n, r.remaining, errMalformed)
	}
	for r.end-r.start < n {
		if err := r.extendDeadline(); err != nil {
			return nil, err
		}
		if err := r.fill(n); err != nil {
			return nil, err
		}
	}
	return r.buffer[r.start : r.start+n], nil
}

// next is peek, but consumes the bytes.
func (r *connReader) next(n int) ([]byte, error) {
	b, err := r.peek(n)
	if err == nil {
		r.start += n
		r.remaining -= n
	}
	return b, err
}

// read fills dst with the next bytes of the request. Large reads bypass the buffer.
func (r *connReader) read(dst []byte) error {
	if len(dst) > r.remaining {
		return fmt.Errorf("%d bytes of %d that are left: %w", len(dst), r.remaining, errMalformed)
	}
	// A request for many partitions has many small batches. With the small buffer, every few of
	// them would cost a system call.
	manySmall := len(dst) < initialBufferBytes && r.remaining > 4*initialBufferBytes
	n := copy(dst, r.buffer[r.start:r.end])
	r.start += n
	r.remaining -= len(dst)
	for dst = dst[n:]; len(dst) > 0; {
		if err := r.extendDeadline(); err != nil {
			return err
		}
		r.start, r.end = 0, 0
		if len(dst) < len(r.buffer) {
			if manySmall && len(r.buffer) < largeBufferBytes {
				r.buffer = r.borrow()
			}
			if err := r.fill(1); err != nil {
				return err
			}
			n = copy(dst, r.buffer[:r.end])
			r.start = n
			dst = dst[n:]
			continue
		}
		r.shrink() // Otherwise much of the next large batch would be copied through the buffer.
		step := min(len(dst), r.bytesBeforeDeadline)
		if _, err := io.ReadFull(r.conn, dst[:step]); err != nil {
			return err
		}
		r.bytesBeforeDeadline -= step
		dst = dst[step:]
	}
	return nil
}

// skip consumes n bytes of the request.
func (r *connReader) skip(n int) error {
	if n > r.remaining {
		return fmt.Errorf("%d bytes of %d that are left: %w", n, r.remaining, errMalformed)
	}
	r.remaining -= n
	for {
		step := min(n, r.end-r.start)
		r.start += step
		if n -= step; n == 0 {
			return nil
		}
		r.start, r.end = 0, 0
		if err := r.extendDeadline(); err != nil {
			return err
		}
		if err := r.fill(1); err != nil {
			return err
		}
	}
}
