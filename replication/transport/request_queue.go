package transport

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/log/record"
)

// requestQueue holds the Raft requests of one shard on one connection, and sends the responses in the same
// order.
type requestQueue struct {
	in    *serverConn
	shard *Shard
	queue chan queuedRequest
}

// queuedRequest is a request that has been passed to Raft.
type queuedRequest struct {
	header    header
	message   message // its frame is released when Raft has answered
	responses chan raft.RPCResponse
	lastIndex record.Index // for appends: the last entry that a successful response confirms, or 0
	lastTerm  record.Term  // of last
}

// queueFor returns the shard's queue. It is only called by the connection's read goroutine.
func (c *serverConn) queueFor(s *Shard) *requestQueue {
	q := c.queues[s]
	if q != nil {
		return q
	}
	for old, stale := range c.queues { // queues of replaced Raft instances
		if old.isClosed() {
			close(stale.queue)
			delete(c.queues, old)
		}
	}
	q = &requestQueue{in: c, shard: s, queue: make(chan queuedRequest, requestQueueLength)}
	c.queues[s] = q
	c.queuesDone.Add(1)
	c.endpoint.run(q.run)
	return q
}

// closeQueues closes all queues, which end when they are empty. It is only called by the connection's read
// goroutine.
func (c *serverConn) closeQueues() {
	for s, q := range c.queues {
		close(q.queue)
		delete(c.queues, s)
	}
}

// enqueue passes a request to Raft without blocking.
func (q *requestQueue) enqueue(m *message, command any) error {
	responses := make(chan raft.RPCResponse, 1)
	if err := q.shard.submitToRaft(raft.RPC{Command: command, RespChan: responses}); err != nil {
		m.release()
		return q.in.sendError(m.header, err)
	}
	r := queuedRequest{header: m.header, message: *m, responses: responses}
	if request, ok := command.(*raft.AppendEntriesRequest); ok {
		index, term := lastEntry(request)
		r.lastIndex, r.lastTerm = record.Index(index), record.Term(term)
	}
	q.queue <- r
	return nil
}

// run ends when the queue is closed and empty. Each request is answered by Raft, or fails when the shard is
// closed after Raft has been shut down.
func (q *requestQueue) run() {
	defer q.in.queuesDone.Done()
	for r := range q.queue {
		var response raft.RPCResponse
		select {
		case response = <-r.responses:
		case <-q.shard.closed:
			response.Error = ErrClosed
		}
		r.message.release()
		response = q.shard.errorIfStopped(q.awaitDurable(&r, response))
		_ = q.in.sendRaftResponse(r.header, response) // an error closes the connection
	}
}

// awaitDurable is commit gate 1 (see commit_gates.go in package replication): a successful append is confirmed
// when its last entry is durable on this node. Meanwhile, further requests are read and queued, so that one
// sync covers several of them.
func (q *requestQueue) awaitDurable(r *queuedRequest, response raft.RPCResponse) raft.RPCResponse {
	durable := q.shard.config.Durable
	success, ok := response.Response.(*raft.AppendEntriesResponse)
	if durable == nil || response.Error != nil || !ok || !success.Success || r.lastIndex == 0 {
		return response
	}
	if err := durable(r.lastIndex, r.lastTerm); err != nil {
		response.Error = fmt.Errorf("respond to append up to entry %d: %w", r.lastIndex, err)
	}
	return response
}
