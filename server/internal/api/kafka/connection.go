package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/budget"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/stack"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/security/access"
)

// initialBodyBytes is how much of a request's body is read before more memory is reserved.
const initialBodyBytes = 64 << 10

// connection is the connection of one client. Its reader, run, reads one request after another. It decodes
// Produce requests itself, and the writer sends their responses when the broker has decided about them. Any
// other request is handled on a goroutine of its own, which also writes the response; meanwhile the reader
// waits for the next request, and so notices when the client disconnects.
type connection struct {
	server   *Server
	listener *BoundListener
	conn     net.Conn
	reader   *connReader
	ctx      context.Context // ends with the connection
	cancel   context.CancelFunc
	workers  sync.WaitGroup // the writer, and the goroutine that handles a request
	producer *produceState  // nil before the first Produce; used by the reader only

	client           access.Client // with access control only
	authentication   authentication
	session          atomic.Pointer[access.Session] // nil before a SASL login
	quota            *quotaUse                      // nil before the first request under quotas
	fetchSession     *fetchSession                  // nil: there is none; used by whoever handles a request
	fetchPacer       broker.FetchPacer              // likewise
	readAhead        broker.ReadAhead               // likewise
	redirects        broker.Redirects               // likewise
	hasShareSessions bool                           // likewise: it has opened one
	referral         referral                       // likewise
	writing          atomic.Int64                   // since when a part of a response is being written, as Server.uptime; 0: none is
	holdsMemory      atomic.Bool                    // the response holds some of Server.responseMemory
	known            atomic.Bool                    // the client has said who it is

	mu           sync.Mutex // guards what follows
	changed      *sync.Cond
	pending      []*produceResponse // Produce requests without a response yet, in order
	responsePool []*produceResponse // responses that were sent, for reuse
	produceTimer deadlineTimer
	busy         bool            // a request other than Produce is being handled or answered, or the connection is muted
	muted        *time.Timer     // ends the muting; nil: it is not muted
	waiting      *waitingRequest // nil unless a request waits in whileAllowed
	closed       bool
}

func newConnection(s *Server, listener *BoundListener, conn net.Conn) *connection {
	c := &connection{server: s, listener: listener, conn: conn, reader: newConnReader(conn, s.limits.Read, &s.readBuffers)}
	c.ctx, c.cancel = context.WithCancel(s.ctx)
	c.changed = sync.NewCond(&c.mu)
	c.produceTimer.expire = c.expireProduces
	return c
}

// run reads requests until the connection is closed, and returns when all its goroutines have ended.
func (c *connection) run() {
	start := time.Now()
	deadline := start.Add(c.server.limits.FirstRequest)
	for first := true; ; first = false {
		size, err := c.reader.size(deadline)
		if errors.Is(err, os.ErrDeadlineExceeded) && c.hasRequests() {
			deadline = c.nextDeadline(time.Now())
			continue
		}
		if err != nil {
			c.reportHandshake(err)
			c.server.logger.Debug("kafka: connection ended", "remote", c.conn.RemoteAddr(), "error", err)
			break
		}
		if first {
			err = c.identify()
		}
		if err == nil {
			err = c.request(size)
		}
		if err != nil {
			c.logClose(err)
			if first && isHTTP(size) {
				c.rejectHTTP()
			}
			break
		}
		deadline = c.nextDeadline(start)
	}
	c.close()
	c.workers.Wait()
	c.endFetchSession()
	c.endShareSessions()
}

// close closes the connection; run returns soon after.
func (c *connection) close() {
	c.mu.Lock()
	c.closed = true
	c.produceTimer.stop()
	if c.muted != nil {
		c.muted.Stop()
	}
	c.changed.Broadcast()
	c.mu.Unlock()
	c.cancel()
	_ = c.conn.Close() // unblocks reads and writes, which return the error
}

// logClose logs why a connection is closed: as a warning when the client has sent something wrong or is too
// slow, not at all when the client has just disconnected.
func (c *connection) logClose(err error) {
	if errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) || c.ctx.Err() != nil {
		return
	}
	if !errors.Is(err, errMalformed) && !errors.Is(err, errNotAuthenticated) && !errors.Is(err, network.ErrHandshake) && !errors.Is(err, access.ErrRevoked) &&
		!errors.Is(err, errTooLarge) && !errors.Is(err, errOldClient) && !errors.Is(err, budget.ErrExhausted) && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.server.logger.Debug("kafka: connection ended", "remote", c.conn.RemoteAddr(), "error", err)
		return
	}
	c.server.clientLog.warn("kafka: connection closed", "remote", c.conn.RemoteAddr(), "listener", c.listener.Advertised.Name, "error", err)
}

func (c *connection) hasRequests() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.isIdle()
}

// isIdle reports whether all requests are answered and the connection is not muted. The caller holds the mutex.
func (c *connection) isIdle() bool { return !c.busy && len(c.pending) == 0 }

// waitUntil waits until ready returns true. ready is called with the mutex held.
func (c *connection) waitUntil(ready func() bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for !ready() {
		if c.closed {
			return net.ErrClosed
		}
		c.changed.Wait()
	}
	return nil
}

// request handles a request whose size field has been read.
func (c *connection) request(size uint32) error {
	if c.server.config.Access != nil && c.expectsToken() {
		return c.token(size)
	}
	limits := &c.server.limits
	if limit := max(limits.ProduceBytes, limits.RequestBytes); size < headerBytes || uint64(size) > uint64(limit) {
		if other := describeNonKafka(size); size < headerBytes || other != "" {
			return fmt.Errorf("request of %d bytes%s: %w", size, other, errMalformed)
		}
		return tooLarge("request", size, limit)
	}
	c.reader.remaining = int(size)
	start, err := c.reader.peek(headerBytes)
	if err != nil {
		return err
	}
	c.server.metrics.ReceivedBytes.Add(int64(size) + 4)
	h := parseHeaderStart(start)
	if err := c.awaitFloor(h.key); err != nil {
		return err
	}
	api := c.server.apiByKey(h.key)
	switch {
	case h.key == keyAPIVersions && !api.supports(h.version):
		return c.respondUnsupportedVersion(h)
	case api != nil && h.version >= 0 && h.version < api.max && !api.supports(h.version):
		return c.rejectOldClient(api, h)
	case api == nil || !api.supports(h.version):
		return fmt.Errorf("key %d version %d is not served: %w", h.key, h.version, errMalformed)
	case h.key == keyProduce && int(size) > limits.ProduceBytes:
		return tooLarge("Produce request", size, limits.ProduceBytes)
	case h.key == keyProduce:
		return c.produce(api, h)
	case int(size) > limits.maxRequestBytes(api):
		return tooLarge(api.name+" request", size, limits.maxRequestBytes(api))
	}
	return c.startHandler(api, h)
}

// awaitFloor returns an error below the lowest feature level at which nodes work. The requests that find the nodes
// pass, because clients blame their TLS or SASL settings for a connection that closes at once.
func (c *connection) awaitFloor(key int16) error {
	if b := c.server.config.Broker; b != nil && key != keyAPIVersions && key != keyMetadata {
		return b.Metadata().AwaitFloor(c.ctx)
	}
	return nil
}

var errTooLarge = errors.New("the client must send smaller requests")

func tooLarge(what string, size uint32, limit int) error {
	return fmt.Errorf("%s of %d bytes exceeds the limit of %d bytes: %w", what, size, limit, errTooLarge)
}

// startHandler reads any request but Produce and handles it on a goroutine, once all earlier requests are
// answered.
func (c *connection) startHandler(api *api, h header) error {
	err := c.waitUntil(c.isIdle)
	if err != nil {
		return err
	}
	if err := c.admit(h, c.reader.remaining); err != nil {
		return err
	}
	r := &request{header: h, connection: c, ctx: c.ctx, rules: c.server.accessRules()}
	if r.reserved, r.body, err = c.readBody(); err != nil {
		r.release()
		return fmt.Errorf("read %s: %w", api.name, err)
	}
	if c.hasGivenUp() {
		r.release()
		return net.ErrClosed
	}
	c.mu.Lock()
	c.busy = true
	c.mu.Unlock()
	start := time.Now()
	// Ends when the request is answered, or when the connection is closed.
	c.workers.Go(func() {
		stack.Grow()
		err := c.decodeAndHandle(api, r)
		r.release()
		c.server.responseMemory.Release(r.responseMemory.reserved)
		c.holdsMemory.Store(false)
		if c.ctx.Err() == nil { // otherwise the client has disconnected, which is not an error
			api.metrics.Latency.Observe(time.Since(start))
			if r.failed || err != nil {
				api.metrics.Errors.Add(1)
			}
		}
		if err != nil {
			c.logClose(err)
			c.close()
		} else {
			c.readAhead.Load(r.broker())
		}
		c.mu.Lock()
		c.busy = false
		if r.quota != nil && r.quota.throttled > 0 {
			c.mute(r.quota.throttled)
		}
		c.changed.Broadcast()
		c.mu.Unlock()
	})
	return nil
}

// readBody reads the rest of a request. held is how much of Server.requestMemory was reserved, also with an
// error.
func (c *connection) readBody() (held int64, body []byte, err error) {
	size := c.reader.remaining
	for len(body) < size {
		// Memory is reserved as the body arrives, not for the size that the client has announced.
		target := min(size, max(initialBodyBytes, 2*len(body)))
		if err = c.server.requestMemory.Acquire(c.ctx, int64(target)-held, c.server.limits.Wait); err != nil {
			return held, nil, err
		}
		held = int64(target)
		grown := make([]byte, target)
		n := copy(grown, body)
		if err = c.reader.read(grown[n:]); err != nil {
			return held, nil, err
		}
		body = grown
	}
	return held, body, nil
}

// decodeAndHandle decodes a request, handles it and writes the response.
func (c *connection) decodeAndHandle(api *api, r *request) error {
	flexible := r.version >= api.flexible
	in := requestReader{buf: r.body[headerBytes:], flexible: flexible}
	r.body = nil // so that it can be freed while the handler waits, unless the handler needs it
	r.clientID = in.clientID()
	if in.err != nil {
		return fmt.Errorf("header of %s version %d: %w", api.name, r.version, in.err)
	}
	r.startQuota()
	if api.key == keyFetch {
		return fetch(r, &in)
	}
	memory, err := validateBody(api.schema, in.buf, r.version, flexible)
	if err != nil {
		return fmt.Errorf("%s version %d: %w", api.name, r.version, err)
	}
	if err := r.reserve(r.reserved + int64(memory)); err != nil {
		return fmt.Errorf("%s version %d: %d bytes to decode it: %w", api.name, r.version, memory, err)
	}
	decoded := kmsg.RequestForKey(api.key)
	decoded.SetVersion(r.version)
	if err := decoded.ReadFrom(in.buf); err != nil {
		return fmt.Errorf("%s version %d: %w: %w", api.name, r.version, err, errMalformed)
	}
	in.buf = nil
	if api.key == keyShareFetch {
		return shareFetch(r, decoded.(*kmsg.ShareFetchRequest))
	}
	if err := r.checkTopicList(decoded); err != nil {
		return fmt.Errorf("%s version %d: %w", api.name, r.version, err)
	}
	response := api.answer(r, decoded)
	if r.responseMemory.err != nil {
		return fmt.Errorf("%s version %d: %w", api.name, r.version, r.responseMemory.err)
	}
	if response == nil {
		return fmt.Errorf("%s version %d: %w", api.name, r.version, errMalformed)
	}
	if c.ctx.Err() != nil {
		return net.ErrClosed
	}
	r.finishQuota(response)
	c.holdsMemory.Store(r.responseMemory.reserved > 0)
	if err := c.writeResponse(r.header, flexible && api.key != keyAPIVersions, response); err != nil {
		return err
	}
	return r.closeAfter
}

// respondUnsupportedVersion answers an ApiVersions request of a version that is not served. The response has
// version 0, which every client can decode, and the supported versions (KIP-511).
func (c *connection) respondUnsupportedVersion(h header) error {
	if err := c.waitUntil(c.isIdle); err != nil {
		return err
	}
	if err := c.reader.skip(c.reader.remaining); err != nil {
		return err
	}
	return c.writeResponse(h, false, unsupportedAPIVersions(c.server.apiByKey(keyAPIVersions)))
}

// writeResponse writes a response that kmsg encodes.
func (c *connection) writeResponse(h header, tags bool, response kmsg.Response) error {
	out := appendResponseHeader(make([]byte, 0, 512), h.correlation, tags)
	out = response.AppendTo(out)
	return c.writeBytes(setResponseSize(out))
}

// appendResponseHeader appends the header, with an empty size that setResponseSize fills in.
func appendResponseHeader(dst []byte, correlation int32, tags bool) []byte {
	dst = append(dst, 0, 0, 0, 0)
	dst = binary.BigEndian.AppendUint32(dst, uint32(correlation))
	if tags {
		dst = append(dst, 0)
	}
	return dst
}

// setResponseSize fills in the size of a complete response.
func setResponseSize(out []byte) []byte {
	binary.BigEndian.PutUint32(out, uint32(len(out)-4))
	return out
}

// writeBytes is write for a single buffer.
func (c *connection) writeBytes(out []byte) error {
	for step := range slices.Chunk(out, writeStep) {
		err := c.writeInTime(func() error {
			_, err := c.conn.Write(step)
			return err
		})
		if err != nil {
			return err
		}
	}
	c.server.metrics.SentBytes.Add(int64(len(out)))
	return nil
}

// write writes buffers of total bytes. One goroutine at a time may write: that of the request while busy is set; otherwise the
// writer, or the reader if no request is pending.
func (c *connection) write(parts net.Buffers, total int) error {
	var reused net.Buffers
	for len(parts) > 0 {
		n, step := 0, reused[:0]
		for len(parts) > 0 && n < writeStep {
			part := parts[0]
			if n+len(part) > writeStep {
				part = part[:writeStep-n]
				parts[0] = parts[0][len(part):]
			} else {
				parts = parts[1:]
			}
			n += len(part)
			step = append(step, part)
		}
		reused = step // Writing consumes step.
		err := c.writeInTime(func() error {
			_, err := network.WriteBuffers(c.conn, &step)
			return err
		})
		if err != nil {
			return err
		}
	}
	c.server.metrics.SentBytes.Add(int64(total))
	return nil
}

// writeInTime calls write, which writes up to writeStep bytes and may take Limits.Write. Meanwhile closeSlowest knows since when
// it has been waiting for the client.
func (c *connection) writeInTime(write func() error) error {
	now := time.Now()
	if err := c.conn.SetWriteDeadline(now.Add(c.server.limits.Write)); err != nil {
		return err
	}
	c.writing.Store(c.server.uptime(now))
	defer c.writing.Store(0)
	return write()
}
