package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/log/record"
)

const (
	// rpcQueueLength is the number of requests that may wait for Raft's main loop.
	rpcQueueLength = 64
	// appendTimeout is the minimum timeout of an append, which includes the follower's sync.
	appendTimeout = 10 * time.Second
	// An append may wait for appendSyncs syncs of the follower, and a vote for voteSyncs.
	appendSyncs = 3
	voteSyncs   = 10
	// connectTimeout is how long an append waits for a connection. After each failure, Raft doubles its
	// pause, up to ten seconds. Waiting here avoids such failures.
	connectTimeout = 30 * time.Second
)

var (
	errOtherIncarnation = errors.New("node has another incarnation now")
	errStalled          = errors.New("this node's disk is not responding")
	errIsCandidate      = errors.New("this node is a candidate in the same term")
	errVoteRefused      = errors.New("this node's disk is not responding, or the candidate lacks entries that this node has acknowledged")
)

// ShardConfig connects the transport to the Raft instance of a shard.
type ShardConfig struct {
	Number record.Shard
	// Pin returns an entry with its payload. The caller releases the frame, which is nil if the payload is a
	// copy.
	Pin func(index record.Index, term record.Term, kind raft.LogType) (Entry, error)
	// EntriesAfter yields the entries that directly follow an index in the log of a term's leader, without
	// payloads and at most MaxAppendEntries at a time.
	EntriesAfter func(index record.Index, term record.Term) iter.Seq[[]*raft.Log]
	// Commit limits the commit index that is sent to followers to what is durable on this node.
	Commit func(record.Index) record.Index
	// Durable waits until the entry with the given index and term is durable on this node. It must return an
	// error soon if the disk fails or does not respond, or if the entry is replaced. If it is nil, entries
	// are durable when Raft has stored them.
	Durable func(index record.Index, term record.Term) error
	// LastSnapshot returns the last entry of this node's newest snapshot, or zeros. It may be nil.
	LastSnapshot func() (index, term uint64)
	// DiskStalled reports whether the disk has failed or does not respond. The node then sends nothing that
	// followers would take as a sign of life, and does not become a candidate.
	DiskStalled func() bool
	// RefusesVote reports whether this node must not vote for a candidate whose log ends with the given
	// entry, even if Raft would. It may be nil.
	RefusesVote func(last record.Index, term record.Term) bool
	// IsCandidate reports whether this node is about to become a candidate in the given term. It then refuses
	// pre-votes, which would split the vote. It may be nil.
	IsCandidate func(term uint64) bool
	// OnVote is called with the response time of each vote request, which includes the syncs of the voter. It
	// may be nil.
	OnVote func(took time.Duration)
	// IsFollowing reports whether Raft is a follower in exactly the given term. Only then are heartbeats
	// handled outside Raft's main loop, because they change neither state nor term.
	//
	// All other heartbeats must go through the main loop. A heartbeat of the old leader could otherwise reset
	// the term of a candidate that is storing its new term. With the votes for the new term, the candidate
	// would then lead in the old one, in addition to the old leader. If IsFollowing is nil, all heartbeats
	// are handled outside the main loop.
	IsFollowing func(term uint64) bool
	// HeartbeatInterval aligns the heartbeats of all shards to all peers to multiples of this interval, so
	// that an idle leader wakes up once for all of them. It must be at least Raft's longest heartbeat
	// interval, which is 100 ms for a heartbeat timeout of 500 ms. 0 disables the alignment.
	HeartbeatInterval time.Duration
	// Fetch returns retained entries of about the given size, starting at index from, for a follower that
	// installs a snapshot. The caller releases them.
	Fetch func(ctx context.Context, peer Peer, from, through record.Index, bytes int) ([]Entry, error)
	// Install brings a follower to a snapshot when its next entries are no longer in the Raft log.
	Install func(to Peer, request *raft.InstallSnapshotRequest, response *raft.InstallSnapshotResponse, stop <-chan struct{}) error
}

// Shard is the transport of a Raft instance. It implements raft.Transport and raft.WithPreVote.
type Shard struct {
	endpoint           *Endpoint
	config             ShardConfig
	consumer           chan raft.RPC
	heartbeat          atomic.Pointer[func(raft.RPC)]
	stopped            chan struct{} // closed by Stop
	closed             chan struct{} // closed by Close
	stopOnce           sync.Once
	closeOnce          sync.Once
	heartbeatsInFlight sync.WaitGroup // heartbeats that Raft is handling
	leaderCommit       atomic.Uint64  // highest commit index received from a leader plus 1; 0 if there is none

	matchChanged chan struct{} // receives a value after a change of match

	mu        sync.Mutex // guards the fields below
	progress  map[raft.ServerID]Progress
	committed committedEntry
	watchers  map[raft.ServerID]*commitWatcher
}

// Shard creates the transport of a new Raft instance, and routes the shard's requests to it.
func (e *Endpoint) Shard(config ShardConfig) *Shard {
	s := &Shard{
		endpoint: e, config: config, consumer: make(chan raft.RPC, rpcQueueLength),
		stopped: make(chan struct{}), closed: make(chan struct{}), progress: map[raft.ServerID]Progress{},
		matchChanged: make(chan struct{}, 1), watchers: map[raft.ServerID]*commitWatcher{},
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.shards[config.Number] = s
	return s
}

// Stop cancels all requests of this instance and rejects new ones in both directions, so that Raft can be
// shut down. Only an existing pipeline may still send requests.
func (s *Shard) Stop() {
	s.endpoint.mu.Lock()
	if s.endpoint.shards[s.config.Number] == s {
		delete(s.endpoint.shards, s.config.Number)
	}
	s.endpoint.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopOnce.Do(func() { close(s.stopped) })
}

// Close fails the requests that Raft has not answered, and waits until Raft no longer handles any heartbeats.
// Raft must have been shut down.
func (s *Shard) Close() {
	s.Stop()
	s.heartbeatsInFlight.Wait()
	s.closeOnce.Do(func() { close(s.closed) })
}

// LeaderCommit returns the highest commit index received from a leader. heard is false if there is none yet.
// Raft itself only knows the commit index up to the end of its own log, and forgets it at a restart.
func (s *Shard) LeaderCommit() (commit record.Index, heard bool) {
	highest := s.leaderCommit.Load()
	return record.Index(max(highest, 1) - 1), highest > 0
}

// observeCommit records a commit index received from a leader.
func (s *Shard) observeCommit(commit uint64) {
	for highest := s.leaderCommit.Load(); highest < commit+1 && !s.leaderCommit.CompareAndSwap(highest, commit+1); highest = s.leaderCommit.Load() {
	}
}

// handleHeartbeat passes a heartbeat to Raft, unless the shard was stopped. Raft handles it on this goroutine
// and may store a newer term, but its shutdown does not wait for that. Close does, since the term could
// otherwise be stored after the log was closed, or while the next instance is running.
func (s *Shard) handleHeartbeat(rpc raft.RPC) error {
	s.mu.Lock()
	select {
	case <-s.stopped:
		s.mu.Unlock()
		return errNoShard
	default:
	}
	s.heartbeatsInFlight.Add(1)
	s.mu.Unlock()
	defer s.heartbeatsInFlight.Done()
	if handle := s.heartbeat.Load(); handle != nil {
		(*handle)(rpc)
	}
	return nil
}

// errorIfStopped replaces a response that Raft sent after Stop by an error. At that time, goroutines that are
// blocked by a disk error have been released without an error, so Raft may believe that a term, a vote or an
// entry is stored when it is not.
func (s *Shard) errorIfStopped(response raft.RPCResponse) raft.RPCResponse {
	select {
	case <-s.stopped:
		return raft.RPCResponse{Error: errNoShard}
	default:
		return response
	}
}

func (s *Shard) isClosed() bool {
	select {
	case <-s.closed:
		return true
	default:
		return false
	}
}

// submitToRaft passes a request to Raft, unless its queue is full.
func (s *Shard) submitToRaft(rpc raft.RPC) error {
	select {
	case <-s.stopped:
		return errNoShard
	default:
	}
	select {
	case s.consumer <- rpc:
		return nil
	default:
		return errBusy
	}
}

// checkRequest returns an error if a vote, pre-vote or election request must not be passed to Raft.
func (s *Shard) checkRequest(command any) error {
	var last, term uint64
	switch r := command.(type) {
	case *raft.RequestVoteRequest:
		last, term = r.LastLogIndex, r.LastLogTerm
	case *raft.RequestPreVoteRequest:
		last, term = r.LastLogIndex, r.LastLogTerm
		if s.config.IsCandidate != nil && s.config.IsCandidate(r.Term) {
			return errIsCandidate
		}
	default: // TimeoutNowRequest
		if s.config.DiskStalled() {
			return errStalled
		}
		return nil
	}
	if s.config.RefusesVote != nil && s.config.RefusesVote(record.Index(last), record.Term(term)) {
		return errVoteRefused
	}
	return nil
}

// StartElection makes this node a candidate immediately.
func (s *Shard) StartElection() {
	id := []byte(s.endpoint.config.Self.ServerID())
	// The response is ignored, but Raft needs a channel that does not block.
	_ = s.submitToRaft(raft.RPC{
		Command:  &raft.TimeoutNowRequest{ProtocolVersion: protocolVersion, ID: id, Addr: id},
		RespChan: make(chan raft.RPCResponse, 1),
	})
}

// Progress is what a follower has acknowledged in the current leadership. The times say when such an append was sent, and are
// zero if there was none.
type Progress struct {
	Match        record.Index
	LastAppend   time.Time // an idle leader sends an empty one after one to two times Raft's CommitTimeout
	LastCaughtUp time.Time // the last append that left it with all committed entries
}

// Progress returns the progress of a follower.
func (s *Shard) Progress(id raft.ServerID) Progress {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.progress[id]
}

// Match returns the highest index that is known to be replicated to a follower in the current leadership.
func (s *Shard) Match(id raft.ServerID) record.Index { return s.Progress(id).Match }

// MatchChanged returns a channel that receives a value after Match has changed for some follower.
func (s *Shard) MatchChanged() <-chan struct{} { return s.matchChanged }

// ResetMatches clears the progress of all followers when a new leadership begins.
func (s *Shard) ResetMatches() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.progress)
	s.committed = committedEntry{}
}

// setMatch notes that a follower has acknowledged a request. Its commit index is that of the time at which it was sent.
func (s *Shard) setMatch(id raft.ServerID, r *raft.AppendEntriesRequest, sent time.Time) {
	last := record.Index(r.PrevLogEntry)
	if n := len(r.Entries); n > 0 {
		last = record.Index(r.Entries[n-1].Index)
	}
	s.mu.Lock()
	p := s.progress[id]
	p.Match, p.LastAppend = max(p.Match, last), sent
	if p.Match >= record.Index(r.LeaderCommitIndex) {
		p.LastCaughtUp = sent
	}
	s.progress[id] = p
	s.announceCommit()
	s.mu.Unlock()
	select {
	case s.matchChanged <- struct{}{}:
	default:
	}
}

// conn returns the connection to the given server. It returns an error if the node now runs as another
// incarnation.
func (s *Shard) conn(id raft.ServerID, connClass class, timeout time.Duration) (*clientConn, error) {
	select {
	case <-s.stopped: // see errorIfStopped
		return nil, ErrClosed
	default:
	}
	number, _, _ := strings.Cut(string(id), "-")
	node, err := strconv.ParseInt(number, 10, 32)
	if err != nil {
		return nil, fmt.Errorf("server id %q: %w", id, err)
	}
	c, err := s.endpoint.awaitConn(int32(node), connClass, timeout, false, s.stopped)
	if err != nil {
		return nil, err
	}
	if c.id != id {
		return nil, fmt.Errorf("node %d: %w", node, errOtherIncarnation)
	}
	return c, nil
}

// Consumer implements raft.Transport.
func (s *Shard) Consumer() <-chan raft.RPC { return s.consumer }

// LocalAddr implements raft.Transport. Server IDs are used as addresses.
func (s *Shard) LocalAddr() raft.ServerAddress {
	return raft.ServerAddress(s.endpoint.config.Self.ServerID())
}

// EncodePeer implements raft.Transport.
func (s *Shard) EncodePeer(_ raft.ServerID, address raft.ServerAddress) []byte {
	return []byte(address)
}

// DecodePeer implements raft.Transport.
func (s *Shard) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }

// SetHeartbeatHandler implements raft.Transport.
func (s *Shard) SetHeartbeatHandler(handle func(raft.RPC)) { s.heartbeat.Store(&handle) }

// InstallSnapshot implements raft.Transport. It does not send the data: the follower fetches what it needs,
// and can continue an interrupted transfer.
func (s *Shard) InstallSnapshot(id raft.ServerID, _ raft.ServerAddress, request *raft.InstallSnapshotRequest, response *raft.InstallSnapshotResponse, _ io.Reader) error {
	if _, err := s.conn(id, classBulk, connectTimeout); err != nil {
		return err
	}
	peer, err := ParseServerID(id)
	if err != nil {
		return err
	}
	if err := s.config.Install(peer, request, response, s.stopped); err != nil {
		return err
	}
	if response.Success {
		const unknown = math.MaxUint64 // only the next append tells whether it has caught up
		s.setMatch(id, &raft.AppendEntriesRequest{PrevLogEntry: request.LastLogIndex, LeaderCommitIndex: unknown}, time.Now())
	}
	return nil
}

// RequestVote implements raft.Transport. A node with a stalled disk does not request votes, since it could
// not lead.
func (s *Shard) RequestVote(id raft.ServerID, _ raft.ServerAddress, request *raft.RequestVoteRequest, response *raft.RequestVoteResponse) error {
	if s.config.DiskStalled() {
		return errStalled
	}
	head := appendVoteRequest(nil, voteRequest{request.Term, request.LastLogIndex, request.LastLogTerm, request.LeadershipTransfer})
	start := time.Now()
	b, err := s.roundTrip(id, kindVote, head, s.endpoint.voteTimeout())
	if s.config.OnVote != nil && (err == nil || errors.Is(err, ErrTimeout)) {
		s.config.OnVote(time.Since(start))
	}
	if err != nil {
		return err
	}
	response.ProtocolVersion = protocolVersion
	response.Term, response.Granted, err = parseVoteResponse(b)
	return err
}

// RequestPreVote implements raft.WithPreVote.
func (s *Shard) RequestPreVote(id raft.ServerID, _ raft.ServerAddress, request *raft.RequestPreVoteRequest, response *raft.RequestPreVoteResponse) error {
	if s.config.DiskStalled() {
		return errStalled
	}
	head := appendVoteRequest(nil, voteRequest{term: request.Term, lastIndex: request.LastLogIndex, lastTerm: request.LastLogTerm})
	b, err := s.roundTrip(id, kindPreVote, head, s.endpoint.voteTimeout())
	if err != nil {
		return err
	}
	response.ProtocolVersion = protocolVersion
	response.Term, response.Granted, err = parseVoteResponse(b)
	return err
}

// TimeoutNow implements raft.Transport.
func (s *Shard) TimeoutNow(id raft.ServerID, _ raft.ServerAddress, _ *raft.TimeoutNowRequest, _ *raft.TimeoutNowResponse) error {
	_, err := s.roundTrip(id, kindTimeoutNow, nil, s.endpoint.config.Timeout)
	return err
}

// appendTimeout returns the timeout of an append.
func (e *Endpoint) appendTimeout() time.Duration {
	return max(appendTimeout, appendSyncs*e.config.DiskHang)
}

// voteTimeout returns the timeout of a vote, which includes the syncs of the voter's term and vote.
func (e *Endpoint) voteTimeout() time.Duration {
	return max(e.config.Timeout, voteSyncs*e.config.DiskHang)
}

// roundTrip sends a small Raft request over the control connection.
func (s *Shard) roundTrip(id raft.ServerID, k kind, head []byte, timeout time.Duration) ([]byte, error) {
	c, err := s.conn(id, classControl, s.endpoint.config.Timeout/2)
	if err != nil {
		return nil, err
	}
	return c.roundTrip(header{kind: k, shard: s.config.Number}, head, timeout, s.stopped)
}
