package httpserver

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/network"
)

// abortTimeout bounds how long Close waits for handlers whose connections it has cut.
const abortTimeout = 5 * time.Second

// connections accepts and closes the connections of a listener. admission.go limits them.
//
// fasthttp could accept by itself, but its accept loop ends for good when the process is out of file descriptors for a
// moment, its pool of goroutines wakes up every ten seconds and outlives Shutdown by as long, and Shutdown polls.
type connections struct {
	config *Config
	serve  func(net.Conn) error // returns when the connection is to be closed

	running sync.WaitGroup // goroutines of connections; close ends them
	done    chan struct{}  // closed when close begins
	freed   chan struct{}  // wakes awaitRoom when a connection has ended

	mu       sync.Mutex // guards what follows
	listener net.Listener
	open     map[*conn]bool // whether it is idle: between requests, or before the first
	closing  bool

	newcomers list.List // of the open connections without a place, the oldest first
	// placed has the busy connections, then divider, and then the idle ones in the order in which they became idle.
	// One list for both lets a request move its connection without an allocation.
	placed  list.List
	divider *list.Element
	perIP   map[netip.Addr]int // of placed

	streams      map[*conn]struct{} // see Request.Stream; these are not in open
	streamsPerIP map[netip.Addr]int
}

// conn is one accepted connection.
type conn struct {
	net.Conn
	ip       netip.Addr // invalid on networks without addresses
	accepted time.Time
	// element is in connections.placed if hasPlace is set, and otherwise in newcomers. connections.mu guards both.
	element  *list.Element
	hasPlace bool
	// admitted says that the connection had a place when its request began. It belongs to the goroutine that serves it.
	admitted bool

	last *fasthttp.RequestCtx // its latest request; belongs to the goroutine that serves the connection
	// readFailed says that the request being read is incomplete. It belongs to the same goroutine.
	readFailed bool
	// begun says that a byte has arrived, and notHTTP that the first one was zero, as in a Kafka request. fasthttp
	// would wait for the end of that line until the timeout. Both belong to the goroutine that reads.
	begun, notHTTP bool
	// lingers says that a request was rejected while its client may still be sending. It belongs to the goroutine that reads.
	lingers bool
	// stream, if set, takes over when fasthttp is done with the connection.
	stream func()
	// early is what WatchClient has read of the next request. It belongs to the goroutine that reads.
	early []byte
}

// keptBodyBytes is how large a buffer for bodies a connection keeps between requests.
const keptBodyBytes = 4 << 10

// releaseBodies gives back the buffers of the latest request. fasthttp would keep them as long as the connection.
func (c *conn) releaseBodies() {
	if c.last != nil {
		c.last.Request.ReleaseBody(keptBodyBytes)
		c.last.Response.ReleaseBody(keptBodyBytes)
		c.last = nil
	}
}

func newConnections(config *Config, serve func(net.Conn) error) *connections {
	c := &connections{
		config: config, serve: serve, done: make(chan struct{}), freed: make(chan struct{}, 1),
		open: map[*conn]bool{}, perIP: map[netip.Addr]int{},
		streams: map[*conn]struct{}{}, streamsPerIP: map[netip.Addr]int{},
	}
	c.divider = c.placed.PushBack(nil)
	return c
}

func (c *connections) listen(listener net.Listener) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.listener = listener
	if c.closing {
		_ = listener.Close() // nobody has connected yet
	}
}

// accept serves connections until close.
func (c *connections) accept() error {
	return network.Accept(c.done, c.listener, c.add, func(err error, pause time.Duration) {
		c.config.Logger.Warn("http connection not accepted", "error", err, "pause", pause)
	})
}

// add serves a connection on a goroutine of its own, once there is room for it.
func (c *connections) add(raw net.Conn) {
	hasRoom := c.awaitRoom()
	c.mu.Lock()
	defer c.mu.Unlock()
	if !hasRoom || c.closing {
		_ = raw.Close()
		return
	}
	added := &conn{Conn: raw, ip: network.ClientIP(raw), accepted: time.Now()}
	added.element = c.newcomers.PushBack(added)
	c.open[added] = true
	c.running.Add(1)
	c.config.Metrics.ConnectionsOpened.Add(1)
	go c.run(added) // ends with the connection, at the latest in close
}

func (c *connections) run(served *conn) {
	defer c.running.Done()
	if err := c.serve(served); err != nil {
		c.config.Logger.Debug("http connection ended", "peer", served.RemoteAddr().String(), "error", err)
	}
	if served.lingers {
		served.linger(c.config.ReadTimeout)
	}
	if served.stream == nil {
		c.remove(served)
		return
	}
	// A stream mostly waits, so it leaves behind the large stack that its handler needed.
	c.running.Go(func() { // ends with the connection
		served.stream()
		c.remove(served)
	})
}

// closeAfterLingering makes the response the last one of a connection whose client may still be sending.
func closeAfterLingering(request *fasthttp.RequestCtx) {
	request.SetConnectionClose()
	if served, ok := request.Conn().(*conn); ok {
		served.lingers = !served.readFailed
	}
}

// linger closes the connection once the client has stopped sending, or after the timeout. Closing a socket with unread
// input resets it, and the client could then lose the response (RFC 9112, section 9.6).
func (c *conn) linger(timeout time.Duration) {
	defer c.Conn.Close()
	if c.SetReadDeadline(time.Now().Add(timeout)) == nil && network.CloseWrite(c.Conn) == nil {
		_, _ = io.Copy(io.Discard, c.Conn) // The connection is closed in any case.
	}
}

// remove forgets a connection that has ended.
func (c *connections) remove(served *conn) {
	c.config.Metrics.ConnectionsClosed.Add(1)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.forget(served)
}

// forget removes a connection from the counts, unless that was done before. The caller holds mu.
func (c *connections) forget(served *conn) {
	if _, isStream := c.streams[served]; isStream {
		decrement(c.streamsPerIP, served.ip)
	}
	if served.hasPlace {
		decrement(c.perIP, served.ip)
		served.hasPlace = false
	}
	delete(c.open, served)
	delete(c.streams, served)
	// A list ignores an element that it does not have.
	c.placed.Remove(served.element)
	c.newcomers.Remove(served.element)
	select {
	case c.freed <- struct{}{}:
	default:
	}
}

func decrement(counts map[netip.Addr]int, ip netip.Addr) {
	counts[ip]--
	if counts[ip] <= 0 {
		delete(counts, ip)
	}
}

// onStateChange is fasthttp.Server.ConnState.
func (c *connections) onStateChange(which net.Conn, state fasthttp.ConnState) {
	served, ok := which.(*conn)
	if !ok {
		return
	}
	if state == fasthttp.StateIdle {
		served.releaseBodies()
	}
	if state == fasthttp.StateActive {
		// fasthttp renews this deadline only after a handler, but sends 100 Continue before that.
		_ = served.SetWriteDeadline(time.Now().Add(c.config.WriteTimeout)) // If this fails, so does the write.
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	served.admitted = served.hasPlace
	if _, there := c.open[served]; !there {
		return
	}
	c.open[served] = state != fasthttp.StateActive
	if state == fasthttp.StateActive {
		c.placed.MoveToFront(served.element)
	} else {
		c.placed.MoveToBack(served.element)
	}
	if c.closing && (state == fasthttp.StateIdle || state == fasthttp.StateClosed) {
		served.Conn.Close()
	}
}

// close stops accepting and closes idle connections at once, others when their response is written, and what is left
// when ctx ends. It returns when all goroutines have ended, or an error when handlers do not return.
func (c *connections) close(ctx context.Context) (cut int, err error) {
	close(c.done)
	c.mu.Lock()
	c.closing = true
	if c.listener != nil {
		err = c.listener.Close()
	}
	c.mu.Unlock()
	c.closeConns(true)
	ended := make(chan struct{})
	go func() { c.running.Wait(); close(ended) }() // ends with the last connection
	select {
	case <-ended:
		return 0, err
	case <-ctx.Done():
	}
	cut = c.closeConns(false)
	select {
	case <-ended:
		return cut, err
	case <-time.After(abortTimeout):
		return cut, errors.Join(err, fmt.Errorf("%d HTTP requests still running after their connections were closed", cut))
	}
}

// closeConns closes the idle connections, or all, and returns how many.
func (c *connections) closeConns(idleOnly bool) (closed int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for served, idle := range c.open {
		if idle || !idleOnly {
			served.Conn.Close()
			closed++
		}
	}
	if !idleOnly {
		for served := range c.streams {
			served.Conn.Close()
			closed++
		}
	}
	return closed
}
