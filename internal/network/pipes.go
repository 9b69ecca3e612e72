package network

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// pipeBufferBytes bounds the data that was sent on a connection and not read yet, like the buffers of a
// socket.
const pipeBufferBytes = 1 << 20

// Pipes is a network in memory between named hosts, for simulations in virtual time. Like those of TCP,
// connections are buffered and ordered, have deadlines, and can break. A blocked direction delays data until
// it is unblocked, like a network that loses packets. When a host crashes, its connections are reset and its
// ports refuse connections.
//
// All methods may be called from any goroutine. Pipes starts no goroutines.
type Pipes struct {
	mu        sync.Mutex // guards what follows
	listeners map[string]*pipeListener
	conns     map[*pipeConn]struct{}
	blocked   map[[2]string]bool // from, to
	latency   time.Duration
	links     map[[2]string]*linkState // from, to
	nextPort  int
	changed   chan struct{} // closed and replaced when blocked changes
}

// NewPipes returns a network. A host exists once it listens or dials.
func NewPipes() *Pipes {
	return &Pipes{
		listeners: map[string]*pipeListener{},
		conns:     map[*pipeConn]struct{}{},
		blocked:   map[[2]string]bool{},
		links:     map[[2]string]*linkState{},
		nextPort:  40000,
		changed:   make(chan struct{}),
	}
}

// Host returns the network as the named host uses it. Its listen addresses must have that host or none.
func (p *Pipes) Host(name string) Network {
	return Network{
		Listen: func(address string) (net.Listener, error) { return p.listen(name, address) },
		Dial:   func(ctx context.Context, address string) (net.Conn, error) { return p.dial(ctx, name, address) },
	}
}

// SetLatency delays everything that is sent from now on, except between hosts that have a Link.
func (p *Pipes) SetLatency(latency time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.latency = latency
}

// Block blocks the direction from one host to another until Unblock.
func (p *Pipes) Block(from, to string) { p.setBlocked(from, to, true) }

// Unblock ends Block; delayed data arrives.
func (p *Pipes) Unblock(from, to string) { p.setBlocked(from, to, false) }

// UnblockAll ends all blocks.
func (p *Pipes) UnblockAll() {
	p.mu.Lock()
	defer p.mu.Unlock()
	clear(p.blocked)
	close(p.changed)
	p.changed = make(chan struct{})
}

// Crash resets all connections of a host and closes its listeners.
func (p *Pipes) Crash(host string) {
	p.mu.Lock()
	var conns []*pipeConn
	for c := range p.conns {
		if c.local.host == host || c.remote.host == host {
			conns = append(conns, c)
		}
	}
	for address, l := range p.listeners {
		if l.address.host == host {
			delete(p.listeners, address)
			l.end()
		}
	}
	p.mu.Unlock()
	for _, c := range conns {
		c.in.fail(syscall.ECONNRESET)
		c.out.fail(syscall.ECONNRESET)
		p.removeConn(c)
	}
}

func (p *Pipes) setBlocked(from, to string, blocked bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.blocked[[2]string{from, to}] = blocked
	close(p.changed)
	p.changed = make(chan struct{})
}

// path reports whether a direction is blocked, and returns a channel that is closed when that may have
// changed.
func (p *Pipes) path(from, to string) (bool, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.blocked[[2]string{from, to}], p.changed
}

func (p *Pipes) removeConn(c *pipeConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.conns, c)
}

func (p *Pipes) listen(host, address string) (net.Listener, error) {
	at, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", address, err)
	}
	if at == "" {
		at = host
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	number, err := strconv.Atoi(port)
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", address, err)
	}
	if number == 0 {
		p.nextPort++
		number = p.nextPort
	}
	bound := pipeAddress{at, number}
	if p.listeners[bound.String()] != nil {
		return nil, fmt.Errorf("listen on %s: %w", address, syscall.EADDRINUSE)
	}
	l := &pipeListener{pipes: p, address: bound, accepted: make(chan *pipeConn, 128), done: make(chan struct{})}
	p.listeners[bound.String()] = l
	return l, nil
}

func (p *Pipes) dial(ctx context.Context, from, address string) (net.Conn, error) {
	to, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", address, err)
	}
	for { // the handshake needs both directions
		there, changed := p.path(from, to)
		back, _ := p.path(to, from)
		if !there && !back {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, dialError(address, os.ErrDeadlineExceeded)
		}
	}
	link := p.link(from, to)
	if link != nil {
		select {
		case <-time.After(link.RoundTrip):
		case <-ctx.Done():
			return nil, dialError(address, os.ErrDeadlineExceeded)
		}
	}
	p.mu.Lock()
	l := p.listeners[address]
	if l == nil {
		p.mu.Unlock()
		return nil, dialError(address, syscall.ECONNREFUSED)
	}
	p.nextPort++
	local := pipeAddress{from, p.nextPort}
	there, back := newPipeBuffer(p, from, to), newPipeBuffer(p, to, from)
	near := &pipeConn{pipes: p, local: local, remote: l.address, in: back, out: there}
	far := &pipeConn{pipes: p, local: l.address, remote: local, in: there, out: back}
	p.conns[near], p.conns[far] = struct{}{}, struct{}{}
	p.mu.Unlock()
	select {
	case l.accepted <- far:
		return near, nil
	case <-l.done:
		return nil, dialError(address, syscall.ECONNREFUSED)
	case <-ctx.Done():
		return nil, dialError(address, os.ErrDeadlineExceeded)
	}
}

// dialError has the type of a real network's error, by which franz-go tells an outage from a wrong configuration.
func dialError(address string, cause error) error {
	return fmt.Errorf("connect to %s: %w", address, &net.OpError{Op: "dial", Net: "pipe", Err: cause})
}

type pipeAddress struct {
	host string
	port int
}

func (a pipeAddress) Network() string { return "pipe" }
func (a pipeAddress) String() string  { return net.JoinHostPort(a.host, strconv.Itoa(a.port)) }

type pipeListener struct {
	pipes    *Pipes
	address  pipeAddress
	accepted chan *pipeConn
	once     sync.Once
	done     chan struct{}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) end() { l.once.Do(func() { close(l.done) }) }

func (l *pipeListener) Close() error {
	l.pipes.mu.Lock()
	if l.pipes.listeners[l.address.String()] == l {
		delete(l.pipes.listeners, l.address.String())
	}
	l.pipes.mu.Unlock()
	l.end()
	for {
		select {
		case c := <-l.accepted:
			_ = c.Close()
		default:
			return nil
		}
	}
}

func (l *pipeListener) Addr() net.Addr { return l.address }

type pipeConn struct {
	pipes         *Pipes
	local, remote pipeAddress
	in, out       *pipeBuffer
}

func (c *pipeConn) Read(b []byte) (int, error)  { return c.in.read(b) }
func (c *pipeConn) Write(b []byte) (int, error) { return c.out.write(b) }
func (c *pipeConn) LocalAddr() net.Addr         { return c.local }
func (c *pipeConn) RemoteAddr() net.Addr        { return c.remote }

func (c *pipeConn) Close() error {
	c.pipes.removeConn(c)
	c.out.end()
	c.in.fail(net.ErrClosed)
	return nil
}

func (c *pipeConn) SetDeadline(t time.Time) error {
	c.in.setReadDeadline(t)
	c.out.setWriteDeadline(t)
	return nil
}

func (c *pipeConn) SetReadDeadline(t time.Time) error {
	c.in.setReadDeadline(t)
	return nil
}

func (c *pipeConn) SetWriteDeadline(t time.Time) error {
	c.out.setWriteDeadline(t)
	return nil
}

// pipeBuffer is one direction of a connection.
type pipeBuffer struct {
	pipes    *Pipes
	from, to string
	link     *linkState // nil without one
	limit    int        // of size

	mu            sync.Mutex // guards what follows
	chunks        []chunk
	size          int       // bytes that were written, and are neither read nor, on a link, acknowledged
	receipts      []receipt // on their way to the writer, oldest first
	closed        bool      // by the writer: the reader gets what is left, then EOF
	broken        error     // the error that both sides get at once
	readDeadline  time.Time
	writeDeadline time.Time
	changed       chan struct{} // closed at the next change; nil if nobody waits
}

type chunk struct {
	bytes []byte
	at    time.Time // when it arrives
}

// newPipeBuffer needs p.mu to be held.
func newPipeBuffer(p *Pipes, from, to string) *pipeBuffer {
	buffer := &pipeBuffer{pipes: p, from: from, to: to, link: p.links[[2]string{from, to}], limit: pipeBufferBytes}
	if buffer.link != nil {
		buffer.limit = buffer.link.BufferBytes
	}
	return buffer
}

func (p *pipeBuffer) notify() {
	if p.changed != nil {
		close(p.changed)
		p.changed = nil
	}
}

func (p *pipeBuffer) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	p.notify()
}

func (p *pipeBuffer) fail(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.broken == nil {
		p.broken = err
	}
	p.notify()
}

func (p *pipeBuffer) setReadDeadline(t time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.readDeadline = t
	p.notify()
}

func (p *pipeBuffer) setWriteDeadline(t time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.writeDeadline = t
	if p.size >= p.limit { // Otherwise no writer waits.
		p.notify()
	}
}

// wait unlocks the buffer and waits until it or the network changes, or until the earliest of the given
// times, and locks it again.
func (p *pipeBuffer) wait(network <-chan struct{}, until ...time.Time) {
	if p.changed == nil {
		p.changed = make(chan struct{})
	}
	changed := p.changed
	var first time.Time
	for _, t := range until {
		if !t.IsZero() && (first.IsZero() || t.Before(first)) {
			first = t
		}
	}
	p.mu.Unlock()
	defer p.mu.Lock()
	var due <-chan time.Time
	if !first.IsZero() {
		timer := time.NewTimer(max(0, time.Until(first)))
		defer timer.Stop()
		due = timer.C
	}
	select {
	case <-changed:
	case <-network:
	case <-due:
	}
}

func deadlineExceeded(deadline time.Time) bool {
	return !deadline.IsZero() && !time.Now().Before(deadline)
}

func (p *pipeBuffer) read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	return p.next(func(arrived []byte) (taken int) { return copy(b, arrived) })
}

// peek returns the next byte and leaves it there.
func (p *pipeBuffer) peek() (first byte, err error) {
	_, err = p.next(func(arrived []byte) int {
		first = arrived[0]
		return 0
	})
	return first, err
}

// next waits until something has arrived and has take say how much of it is read.
func (p *pipeBuffer) next(take func(arrived []byte) int) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		blocked, network := p.pipes.path(p.from, p.to)
		var due time.Time
		switch {
		case p.broken != nil:
			return 0, p.broken
		case deadlineExceeded(p.readDeadline):
			return 0, os.ErrDeadlineExceeded
		case blocked:
		case len(p.chunks) > 0:
			if c := &p.chunks[0]; !time.Now().Before(c.at) {
				n := take(c.bytes)
				c.bytes = c.bytes[n:]
				p.acknowledge(n)
				if len(c.bytes) == 0 {
					*c = chunk{} // frees its bytes
					p.chunks = p.chunks[1:]
				}
				p.notify()
				return n, nil
			}
			due = p.chunks[0].at
		case p.closed:
			return 0, io.EOF
		}
		p.wait(network, p.readDeadline, due)
	}
}

func (p *pipeBuffer) write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	written := 0
	for len(b) > 0 {
		nextReceipt := p.takeReceipts()
		switch {
		case errors.Is(p.broken, net.ErrClosed) && p.size < p.limit:
			// The reader has closed. As with TCP, the writer is not told yet, but gets an error when it
			// reads.
			p.size += len(b)
			return written + len(b), nil
		case p.broken != nil:
			return written, syscall.EPIPE
		case p.closed:
			return written, net.ErrClosed
		case deadlineExceeded(p.writeDeadline):
			return written, os.ErrDeadlineExceeded
		case p.size < p.limit:
			n := min(len(b), p.limit-p.size)
			p.chunks = append(p.chunks, chunk{append([]byte(nil), b[:n]...), p.pipes.transmit(p.link, n)})
			p.size += n
			written += n
			b = b[n:]
			p.notify()
			continue
		}
		p.wait(nil, p.writeDeadline, nextReceipt)
	}
	return written, nil
}
