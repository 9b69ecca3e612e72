package transport

import (
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/network"
)

// maxGatheredBytes bounds the messages that are copied to share a write. Beyond it, the copy would cost
// more than the write that it saves.
const maxGatheredBytes = 96 << 10

// Traffic counts what a node has sent.
type Traffic struct{ Messages, Bytes atomic.Int64 }

// An outbox writes the messages of one connection, in order. Small messages that are ready at the same time,
// such as the entries or heartbeats of several shards, share a write. The other node then wakes up once, and
// covers them with one sync.
type outbox struct {
	conn   net.Conn
	closed <-chan struct{}
	sent   *Traffic
	turn   chan struct{} // has an element during a write, and guards spare
	spare  []byte

	mu       sync.Mutex // guards gathered
	gathered []byte
}

func newOutbox(conn net.Conn, closed <-chan struct{}, sent *Traffic) *outbox {
	return &outbox{conn: conn, closed: closed, sent: sent, turn: make(chan struct{}, 1)}
}

// send no longer needs the message when it returns, but another caller may still be writing it. After an
// error, the caller must therefore close the connection.
func (o *outbox) send(message net.Buffers) error {
	o.sent.Messages.Add(1)
	switch fits, first := o.gather(message); {
	case !fits:
		return o.flush(message)
	case first:
		runtime.Gosched() // The other shards go first, which takes no time if they have nothing to do.
		return o.flush(nil)
	}
	return nil
}

func (o *outbox) gather(message net.Buffers) (fits, first bool) {
	size := 0
	for _, part := range message {
		size += len(part)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.gathered)+size > maxGatheredBytes {
		return false, false
	}
	for _, part := range message {
		o.gathered = append(o.gathered, part...)
	}
	return true, len(o.gathered) == size
}

// flush writes the gathered messages, and then the buffers.
func (o *outbox) flush(buffers net.Buffers) error {
	select {
	case o.turn <- struct{}{}:
		defer func() { <-o.turn }()
	case <-o.closed:
		return net.ErrClosed
	}
	o.mu.Lock()
	o.gathered, o.spare = o.spare[:0], o.gathered
	o.mu.Unlock()
	if len(o.spare) > 0 {
		buffers = append(net.Buffers{o.spare}, buffers...)
	}
	if len(buffers) == 0 {
		return nil
	}
	if err := o.conn.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return err
	}
	n, err := network.WriteBuffers(o.conn, &buffers)
	o.sent.Bytes.Add(n)
	return err
}
