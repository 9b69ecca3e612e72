package transport

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/stela-db/stela/log/record"
)

// callConnectTimeout limits how long a call waits for a connection.
const callConnectTimeout = 250 * time.Millisecond

// noTimeout is used for requests that are limited by their context.
const noTimeout = time.Duration(1 << 62)

// ErrNotSent means that a call had no effect, because there was no connection to send it on.
var ErrNotSent = errors.New("not sent")

// Call calls a handler on another node, or on this one. The request and the response are limited to MaxCall
// bytes. Errors of the handler are returned as *RemoteError. After ErrUnreachable, the request may or may not
// have been processed, unless the error also wraps ErrNotSent.
func (e *Endpoint) Call(ctx context.Context, node int32, kind uint8, request []byte) ([]byte, error) {
	if len(request) > MaxCall {
		return nil, fmt.Errorf("call of %d bytes, limit %d: %w", len(request), MaxCall, record.ErrTooLarge)
	}
	if node == e.config.Self.Node {
		return e.callSelf(ctx, kind, request)
	}
	c, err := e.awaitConn(node, classBulk, callConnectTimeout, e.handlers[kind].allowUnjoined, ctx.Done())
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNotSent, err)
	}
	return c.call(ctx, kind, request)
}

// CallControl is like Call, but uses the control connection, fails immediately if that is down, and only
// calls the given incarnation of the node.
func (e *Endpoint) CallControl(ctx context.Context, peer Peer, kind uint8, request []byte) ([]byte, error) {
	c, err := e.awaitConn(peer.Node, classControl, 0, false, ctx.Done())
	if err != nil {
		return nil, err
	}
	if c.peer != peer {
		return nil, fmt.Errorf("node %d: %w", peer.Node, errOtherIncarnation)
	}
	return c.call(ctx, kind, request)
}

// call sends a request to a handler of the other node.
func (c *clientConn) call(ctx context.Context, kind uint8, request []byte) ([]byte, error) {
	remainingMillis := uint32(0)
	if deadline, ok := ctx.Deadline(); ok {
		remainingMillis = uint32(max(1, min(time.Until(deadline).Milliseconds(), 1<<31)))
	}
	head, err := c.roundTrip(header{kind: kindCall, call: kind, count: remainingMillis}, request, noTimeout, ctx.Done())
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("call of node %d: %w", c.peer.Node, ctx.Err())
	}
	return head, err
}

func (e *Endpoint) callSelf(ctx context.Context, kind uint8, request []byte) ([]byte, error) {
	handler := e.handlers[kind]
	if handler.handle == nil {
		return nil, &RemoteError{Node: e.config.Self.Node, Text: ErrNoCall.Error()}
	}
	response, err := handler.handle(ctx, e.config.Self, request)
	if err != nil {
		return nil, &RemoteError{Node: e.config.Self.Node, Text: err.Error()}
	}
	return response, nil
}

// FetchBytes is the size of the entries for which Fetch asks.
const FetchBytes = maxAppendBytes

// Fetch fetches retained entries of a shard from another node, in the range from..through and up to about
// FetchBytes. The entries share one frame, which the caller must release with Fetched.Release.
func (e *Endpoint) Fetch(ctx context.Context, node int32, shard record.Shard, from, through record.Index) (*Fetched, error) {
	c, err := e.awaitConn(node, classBulk, callConnectTimeout, false, ctx.Done())
	if err != nil {
		return nil, err
	}
	type result struct {
		fetched *Fetched
		err     error
	}
	results := make(chan result, 1)
	id, err := c.addPending(func(m *message, err error) {
		if err != nil {
			results <- result{err: err}
			return
		}
		f := &Fetched{Entries: m.entries, message: *m}
		for i := range f.Entries {
			f.Entries[i].Frame = m.frame
		}
		m.frame = nil // now owned by the result
		results <- result{fetched: f}
	})
	if err != nil {
		return nil, err
	}
	b := appendFetch(make([]byte, headerBytes), fetchRange{uint64(from), uint64(through), FetchBytes})
	putHeader(b, header{kind: kindFetch, shard: shard, length: uint32(len(b)), id: id})
	if err := c.write([][]byte{b}); err != nil {
		return nil, err
	}
	select {
	case r := <-results:
		return r.fetched, r.err
	case <-ctx.Done():
		if !c.cancelRequest(id) { // the response has just arrived
			if r := <-results; r.fetched != nil {
				r.fetched.Release()
			}
		}
		return nil, fmt.Errorf("fetch from node %d: %w", node, ctx.Err())
	}
}

// Fetched contains entries from another node. They have been verified.
type Fetched struct {
	Entries []Entry
	message message
}

// Release releases the frame of the entries.
func (f *Fetched) Release() { f.message.release() }
