package transport

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// MaxAppendEntries must be Raft's limit for the entries of a request.
const MaxAppendEntries = 128

// maxInFlightMessages is the number of unanswered messages per follower, each of at most about
// maxAppendBytes. It limits memory on both nodes, while one sync of the follower can still cover several
// messages. It must be less than rpcQueueLength, so that a follower's queue never overflows.
const maxInFlightMessages = 16

// freeMessages is how many messages may be unanswered before a pipeline to a distant node spaces its requests.
const freeMessages = 4

var errPipelineBroken = errors.New("an earlier append was rejected")

// pipeline sends append requests without waiting for the responses. After a rejected or failed request, or
// when the connection is lost, Raft must return to single requests. Raft's own transport can block forever at
// this point, and Raft itself would notice the failure only with its next request, up to CommitTimeout later.
// pipeline therefore rejects further requests and notifies Raft immediately (notifyBroken).
type pipeline struct {
	shard  *Shard
	conn   *clientConn
	id     raft.ServerID
	window *sendWindow
	ready  chan raft.AppendFuture // answered requests; larger than the window
	broken chan struct{}          // closed after a failure and by Close
	closed chan struct{}          // closed by Close; Raft reads no more responses
	stop   func()                 // closes broken
}

// AppendEntriesPipeline implements raft.Transport.
func (s *Shard) AppendEntriesPipeline(id raft.ServerID, _ raft.ServerAddress) (raft.AppendPipeline, error) {
	c, err := s.conn(id, classBulk, 0)
	if err != nil {
		return nil, err
	}
	broken := make(chan struct{})
	p := &pipeline{
		shard: s, conn: c, id: id, broken: broken,
		window: newSendWindow(s, c, broken),
		ready:  make(chan raft.AppendFuture, 4*maxInFlightMessages),
		closed: make(chan struct{}),
		stop:   sync.OnceFunc(func() { close(broken) }),
	}
	go p.notifyBroken() // ends when the pipeline is closed
	return p, nil
}

// notifyBroken notifies Raft that the pipeline has ended, with a rejected empty request. Raft also takes this
// as a sign of life of the follower, as of the time when the pipeline was started. Once, a leader may
// therefore detect the loss of its majority later, by up to its lease timeout.
func (p *pipeline) notifyBroken() {
	select {
	case <-p.conn.done:
		p.stop()
	case <-p.broken:
	}
	rejection := &appendFuture{start: time.Now(), request: new(raft.AppendEntriesRequest), response: new(raft.AppendEntriesResponse)}
	select {
	case p.ready <- rejection:
	case <-p.closed:
	}
}

// sendWindow limits the unanswered messages to a follower on one connection.
type sendWindow struct {
	shard    *Shard
	conn     *clientConn
	broken   <-chan struct{} // closed when sending must stop; may be nil
	slots    chan struct{}   // one per unanswered message
	progress chan struct{}   // capacity 1; signals a response
}

func newSendWindow(s *Shard, c *clientConn, broken <-chan struct{}) *sendWindow {
	return &sendWindow{shard: s, conn: c, broken: broken, slots: make(chan struct{}, maxInFlightMessages), progress: make(chan struct{}, 1)}
}

// acquire waits for a free slot. If there is none for too long, it closes the connection.
func (w *sendWindow) acquire() error {
	select {
	case w.slots <- struct{}{}:
		return nil
	default:
	}
	timeout := w.shard.endpoint.appendTimeout()
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case w.slots <- struct{}{}:
		return nil
	case <-w.broken:
		return errPipelineBroken
	case <-w.shard.stopped:
		return ErrClosed
	case <-timer.C:
		err := fmt.Errorf("append to node %d after %v: %w", w.conn.peer.Node, timeout, ErrTimeout)
		w.conn.closeWithError(err)
		return err
	}
}

// releaseAfter returns a function that releases the slot and then calls done.
func (w *sendWindow) releaseAfter(done responseFunc) responseFunc {
	return func(m *message, err error) {
		<-w.slots
		select {
		case w.progress <- struct{}{}:
		default:
		}
		done(m, err)
	}
}

// AppendEntries implements raft.AppendPipeline. It blocks while the window is full.
func (p *pipeline) AppendEntries(request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	select {
	case <-p.broken:
		return nil, errPipelineBroken
	default:
	}
	defer p.spaceRequests()
	if len(request.Entries) < MaxAppendEntries {
		return p.send(request, response), nil
	}
	// Raft continues after the entries that its request has on return, so the future gets a copy.
	first := *request
	f := p.send(&first, response)
	request.Entries = p.sendBacklog(&first).Entries
	return f, nil
}

// spaceRequests spreads the window over a long round trip, while Raft collects the entries for its next
// request. A window that was filled at once would make those entries wait for most of a round trip.
func (p *pipeline) spaceRequests() {
	roundTrip := p.conn.owner.remote.roundTrip.load()
	if roundTrip < LongRoundTrip || len(p.window.slots) < freeMessages {
		return
	}
	select {
	case <-time.After(roundTrip / (maxInFlightMessages - freeMessages)):
	case <-p.broken:
	case <-p.shard.stopped:
	}
}

func (p *pipeline) send(request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) *appendFuture {
	f := &appendFuture{start: time.Now(), request: request, response: response}
	p.shard.send(p.window, request, func(m *message, err error) { p.onResponse(f, m, err) })
	return f
}

// sendBacklog sends the entries that did not fit into a request, and returns the last request. Raft would send
// only one more request for each new entry or CommitTimeout, however far behind the follower is.
func (p *pipeline) sendBacklog(sent *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	for next := range p.shard.backlog(sent) {
		select {
		case <-p.broken:
			return sent
		default:
		}
		sent = next
		p.send(sent, new(raft.AppendEntriesResponse))
	}
	return sent
}

// onResponse is called on the connection's read goroutine.
func (p *pipeline) onResponse(f *appendFuture, m *message, err error) {
	if err == nil {
		err = parseAppendReply(m.headerBytes, f.response)
	}
	if err != nil {
		p.stop()
		return
	}
	if f.response.Success {
		p.shard.setMatch(p.id, f.request, f.start)
	}
	select {
	case p.ready <- f:
	default: // Raft no longer reads responses
		p.stop()
	}
	if !f.response.Success { // after the response, which may contain a newer term, is in the channel
		p.stop()
	}
}

// Consumer implements raft.AppendPipeline.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.ready }

// Close implements raft.AppendPipeline.
func (p *pipeline) Close() error {
	p.stop()
	close(p.closed)
	return nil
}

// appendFuture implements raft.AppendFuture. It is returned when the response has arrived.
type appendFuture struct {
	start    time.Time
	request  *raft.AppendEntriesRequest
	response *raft.AppendEntriesResponse
}

func (f *appendFuture) Error() error                          { return nil }
func (f *appendFuture) Start() time.Time                      { return f.start }
func (f *appendFuture) Request() *raft.AppendEntriesRequest   { return f.request }
func (f *appendFuture) Response() *raft.AppendEntriesResponse { return f.response }
