package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/log/record"
)

const (
	// maxConcurrentCalls is the maximum number of concurrent calls per connection.
	maxConcurrentCalls = 64
	// requestQueueLength is the maximum number of unanswered Raft requests per connection and shard.
	requestQueueLength = 2 * rpcQueueLength
)

var (
	errNoShard = errors.New("the shard does not run on this node")
	errBusy    = errors.New("too many requests are waiting")
)

// ErrNoCall is returned by a node without a handler for the call kind. It may run an older release. The text is part
// of the protocol, since RemoteError.Is compares it.
var ErrNoCall = errors.New("nobody answers calls of this kind")

// errNotJoined rejects most requests while one of the two nodes belongs to no cluster.
var errNotJoined = errors.New("this connection belongs to no cluster yet")

// RemoteError is an error returned by another node.
type RemoteError struct {
	Node int32
	Text string
}

func (e *RemoteError) Error() string { return fmt.Sprintf("node %d: %s", e.Node, e.Text) }

// Is reports whether the remote error was ErrNoCall. For other errors, only the text is transmitted.
func (e *RemoteError) Is(target error) bool {
	return target == ErrNoCall && e.Text == target.Error()
}

// serverConn is a connection that another node has dialed. It receives requests and sends responses.
type serverConn struct {
	endpoint      *Endpoint
	conn          net.Conn
	ctx           context.Context // ends when the connection is closed
	cancel        context.CancelFunc
	outbox        *outbox
	calls         chan struct{} // one element per running call
	queues        map[*Shard]*requestQueue
	queuesDone    sync.WaitGroup
	closeWhenIdle atomic.Bool // close the connection when no call is running

	// Set before the connection is served, with the endpoint's mutex held.
	peer     Peer
	unjoined bool
}

func newServerConn(e *Endpoint, conn net.Conn) *serverConn {
	c := &serverConn{
		endpoint: e, conn: conn,
		calls: make(chan struct{}, maxConcurrentCalls), queues: map[*Shard]*requestQueue{},
	}
	c.ctx, c.cancel = context.WithCancel(e.ctx)
	c.outbox = newOutbox(conn, c.ctx.Done(), &e.sent)
	return c
}

// close closes the connection and cancels its calls.
func (c *serverConn) close() {
	c.cancel()
	_ = c.conn.Close()
}

// closeOnIdle closes the connection as soon as no call is running.
func (c *serverConn) closeOnIdle() {
	c.closeWhenIdle.Store(true)
	if len(c.calls) == 0 {
		c.close()
	}
}

// serve reads requests until the connection is closed.
func (c *serverConn) serve() {
	defer c.closeQueues()
	r := newReader(c.conn, c.endpoint.config.Pool)
	id := []byte(c.peer.ServerID())
	from := raft.RPCHeader{ProtocolVersion: protocolVersion, ID: id, Addr: id}
	for {
		m, err := r.next()
		if err == nil && m.isResponse() {
			err = fmt.Errorf("unexpected response of kind %d: %w", m.kind, errProtocol)
		}
		if err == nil {
			err = c.dispatch(&m, from)
		}
		if err != nil {
			if c.ctx.Err() == nil && !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
				c.endpoint.config.Logger.Warn("closing cluster connection", "node", c.peer.Node, "error", err)
			}
			return
		}
	}
}

// dispatch processes a request. An error closes the connection.
func (c *serverConn) dispatch(m *message, from raft.RPCHeader) error {
	if c.unjoined && (m.kind != kindCall || !c.endpoint.handlers[m.call].allowUnjoined) {
		m.release()
		return c.sendError(m.header, errNotJoined)
	}
	switch m.kind {
	case kindCall:
		c.dispatchCall(m)
		return nil
	case kindFetch:
		return c.dispatchFetch(m)
	default: // Raft messages
	}
	s := c.endpoint.shard(m.shard)
	if s == nil {
		m.release()
		return c.sendError(m.header, errNoShard)
	}
	if m.kind != kindAppend {
		command, err := raftCommand(m, from)
		if err != nil {
			return err
		}
		if err := s.checkRequest(command); err != nil {
			m.release()
			return c.sendError(m.header, err)
		}
		return c.queueFor(s).enqueue(m, command)
	}
	request := appendRequest(m, from)
	switch heartbeat := isHeartbeat(request); {
	case !heartbeat:
		s.observeCommit(request.LeaderCommitIndex)
		limitCommit(request)
		if s.config.LastSnapshot != nil {
			index, term := s.config.LastSnapshot()
			trimToSnapshot(request, index, term)
		}
	case s.config.IsFollowing == nil || s.config.IsFollowing(request.Term):
		return c.handleHeartbeat(s, m.header, request)
	}
	return c.queueFor(s).enqueue(m, request)
}

func isHeartbeat(r *raft.AppendEntriesRequest) bool {
	return len(r.Entries) == 0 && r.PrevLogEntry == 0 && r.PrevLogTerm == 0 && r.LeaderCommitIndex == 0
}

// handleHeartbeat answers a heartbeat immediately, independently of Raft's main loop. See
// ShardConfig.IsFollowing for why this is safe.
func (c *serverConn) handleHeartbeat(s *Shard, h header, request *raft.AppendEntriesRequest) error {
	responses := make(chan raft.RPCResponse, 1)
	if err := s.handleHeartbeat(raft.RPC{Command: request, RespChan: responses}); err != nil {
		return c.sendError(h, err)
	}
	select {
	case response := <-responses:
		return c.sendRaftResponse(h, s.errorIfStopped(response))
	default: // Raft is being shut down
		return c.sendError(h, errNoShard)
	}
}

func (c *serverConn) sendRaftResponse(h header, response raft.RPCResponse) error {
	if response.Error != nil {
		return c.sendError(h, response.Error)
	}
	head, err := raftReply(nil, response.Response)
	if err != nil {
		return c.sendError(h, err)
	}
	return c.sendResponse(h, head)
}

// sendResponse sends a response without entries.
func (c *serverConn) sendResponse(to header, head []byte) error {
	b := make([]byte, headerBytes+len(head))
	copy(b[headerBytes:], head)
	to.flags |= flagResponse
	to.length = uint32(len(b))
	putHeader(b, to)
	return c.write(net.Buffers{b})
}

// sendError sends an error as the response.
func (c *serverConn) sendError(to header, err error) error {
	text := err.Error()
	to.flags |= flagError
	to.count = 0
	return c.sendResponse(to, []byte(text[:min(len(text), 4096)]))
}

func (c *serverConn) write(buffers net.Buffers) error {
	err := c.outbox.send(buffers)
	if err != nil {
		c.close()
	}
	return err
}

// dispatchCall runs the handler of a call on its own goroutine.
func (c *serverConn) dispatchCall(m *message) {
	h, request := m.header, append([]byte(nil), m.headerBytes...)
	c.runHandler(h, func(ctx context.Context) error {
		handler := c.endpoint.handlers[h.call]
		if handler.handle == nil {
			return ErrNoCall
		}
		if h.count > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, time.Duration(h.count)*time.Millisecond)
			defer cancel()
		}
		head, err := handler.handle(ctx, c.peer, request)
		if err == nil && len(head) > MaxCall {
			err = fmt.Errorf("response of %d bytes, limit %d", len(head), MaxCall)
		}
		if err != nil {
			return err
		}
		h.count = 0
		_ = c.sendResponse(h, head) // an error closes the connection
		return nil
	})
}

func (c *serverConn) dispatchFetch(m *message) error {
	h := m.header
	f, err := parseFetch(m.headerBytes)
	if err != nil {
		return err
	}
	s := c.endpoint.shard(h.shard)
	if s == nil || s.config.Fetch == nil {
		return c.sendError(h, errNoShard)
	}
	c.runHandler(h, func(ctx context.Context) error {
		entries, err := s.config.Fetch(ctx, c.peer, record.Index(f.from), record.Index(f.through), int(min(f.bytes, maxAppendBytes)))
		if err != nil {
			return err
		}
		defer ReleaseAll(entries)
		return c.sendEntries(h, entries)
	})
	return nil
}

func (c *serverConn) sendEntries(to header, entries []Entry) error {
	buffers, size, err := entryBuffers(headerBytes, entries)
	if err != nil {
		return err
	}
	to.flags |= flagResponse
	to.count, to.length = uint32(len(entries)), uint32(size)
	putHeader(buffers[0], to)
	_ = c.write(buffers) // an error closes the connection
	return nil
}

// runHandler runs f on a new goroutine. If f fails, the error is sent as the response.
func (c *serverConn) runHandler(h header, f func(context.Context) error) {
	select {
	case c.calls <- struct{}{}:
	default:
		_ = c.sendError(h, errBusy)
		return
	}
	c.endpoint.run(func() {
		defer func() {
			<-c.calls
			if c.closeWhenIdle.Load() && len(c.calls) == 0 {
				c.close()
			}
		}()
		if err := f(c.ctx); err != nil {
			_ = c.sendError(h, err)
		}
	})
}

// entryBuffers returns the buffers of a message with entries. The first one begins with headBytes of free
// space for the header and head. Payloads are not copied.
func entryBuffers(headBytes int, entries []Entry) (net.Buffers, int, error) {
	fixed := make([]byte, headBytes, headBytes+len(entries)*(EntryHeaderBytes+entryAlign/8))
	buffers := make(net.Buffers, 0, 2*len(entries)+1)
	from, size := 0, 0
	for i := range entries {
		n, padding := len(entries[i].Payload), 0
		if i+1 < len(entries) {
			padding = paddingAfter(size+len(fixed)-from-headBytes+EntryHeaderBytes+n, len(entries[i+1].Payload))
		}
		var err error
		if fixed, err = appendEntryHeader(fixed, &entries[i], padding); err != nil {
			return nil, 0, fmt.Errorf("entry at index %d: %w", entries[i].Index, err)
		}
		if n > 0 {
			buffers = append(buffers, fixed[from:len(fixed):len(fixed)], entries[i].Payload)
			size += len(fixed) - from + n
			from = len(fixed)
		}
		fixed = append(fixed, make([]byte, padding)...)
	}
	if from < len(fixed) || len(entries) == 0 {
		buffers, size = append(buffers, fixed[from:]), size+len(fixed)-from
	}
	return buffers, size, nil
}

// ReleaseAll releases the frames of the entries.
func ReleaseAll(entries []Entry) {
	for i := range entries {
		if f := entries[i].Frame; f != nil {
			f.Release()
		}
	}
}
