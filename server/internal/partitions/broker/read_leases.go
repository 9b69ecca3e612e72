package broker

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
)

// A follower serves consumers only while it holds a read lease, and the leader sends consumers only to
// a follower that accepted the latest renewal. So the two agree on where a consumer belongs. A lease
// only limits how stale a follower can be: whatever a follower has applied is committed.

const (
	// leaseRenewal is the time between renewals. It exceeds the time in which an idle follower learns of a commit.
	leaseRenewal = time.Second
	leaseTime    = 3 * leaseRenewal
	// recallAfter is how long a follower with consumers may be unreachable before the leader recalls them.
	recallAfter = 5 * time.Second
	// leasePause is how long a follower rejects leases after it failed to read records.
	leasePause = time.Minute
)

// readLeases is a shard's state of follower reads. The shard's mu guards it.
type readLeases struct {
	// On the leader: the followers in whose racks consumers have appeared during this leadership.
	granted map[int32]*grantedLease

	// On a follower: the latest lease, which may have expired.
	leader   int32
	term     record.Term
	expires  time.Time
	expiry   *time.Timer // wakes the waiting fetches; nil before the first lease
	failedAt time.Time   // of the latest read that failed
}

type grantedLease struct {
	accepted atomic.Bool // the follower accepted the latest renewal
	used     atomic.Bool // a consumer was sent to the follower
	cancel   context.CancelFunc
}

func (l *readLeases) isHeld() bool { return time.Now().Before(l.expires) }

func (s *shard) holdsLease() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.closed && s.leases.isHeld()
}

// stopGranting ends the renewals, at the end of a leadership.
func (l *readLeases) stopGranting() {
	for _, lease := range l.granted {
		lease.cancel()
	}
	l.granted = nil
}

// useFollower reports whether a consumer may be sent to a follower. The first call of a leadership
// starts the renewals, so a cluster without such consumers sends none.
func (s *shard) useFollower(node int32) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.leading || s.closed {
		return false
	}
	lease := s.leases.granted[node]
	if lease == nil {
		if s.leases.granted == nil {
			s.leases.granted = map[int32]*grantedLease{}
		}
		ctx, cancel := context.WithCancel(context.Background())
		started, term := &grantedLease{cancel: cancel}, s.term
		s.leases.granted[node] = started
		s.running.Go(func() { s.renewLease(ctx, node, term, started) }) // ends at stopGranting
		return false
	}
	if !lease.accepted.Load() {
		return false
	}
	lease.used.Store(true)
	return true
}

// renewLease offers a follower a lease until ctx ends. The follower must have applied what this node
// had applied one renewal earlier.
func (s *shard) renewLease(ctx context.Context, node int32, term record.Term, lease *grantedLease) {
	request, reached := s.leaseRequest(term), time.Now()
	for {
		call, cancel := context.WithTimeout(ctx, leaseRenewal)
		response, err := rpc.Call(call, s.broker.config.Replication, node, kinds.CallReadLease, request)
		cancel()
		lease.accepted.Store(err == nil && response.Bool())
		if err == nil { // A follower that rejects the lease sends its consumers back by itself.
			reached = time.Now()
		} else if lease.used.Load() && time.Since(reached) >= recallAfter && ctx.Err() == nil {
			s.recallConsumers(ctx, node)
			reached = time.Now()
		}
		request = s.leaseRequest(term)
		if sleep.For(ctx, leaseRenewal) != nil {
			return
		}
	}
}

// recallConsumers raises the leader epoch by handing the shard to another node. franz-go retries a dead
// follower for half an hour unless the epoch changes. If the other nodes are worse leaders, for example
// because they are drained or outside leader.racks, this node is reelected instead.
func (s *shard) recallConsumers(ctx context.Context, lost int32) {
	s.broker.logger.Info("a follower with consumers is unreachable: changing the leader so that they return", "shard", s.id, "follower", lost)
	ctx, cancel := context.WithTimeout(ctx, recallAfter)
	defer cancel()
	followers := s.group.Status().Followers
	slices.SortFunc(followers, func(a, b replication.Follower) int { return b.LastAppend.Compare(a.LastAppend) })
	node, stays := s.broker.config.Replication, false
	for _, f := range followers {
		switch {
		case f.Node == lost:
		case node.IsWorseLeader(f.Node):
			stays = true
		case s.group.TransferLeadershipTo(ctx, f.Node) == nil:
			return
		}
	}
	if stays {
		s.group.Reelect(ctx)
	}
}

// leaseRequest encodes the shard, the term, the applied entry and the version of the metadata.
func (s *shard) leaseRequest(term record.Term) (request rpc.Writer) {
	for _, number := range []int64{int64(s.id), int64(term), int64(s.group.Status().Applied), int64(s.broker.View().Version())} {
		request.Int(number)
	}
	return request
}

// handleReadLease responds whether this node accepts the lease.
func (b *Broker) handleReadLease(_ context.Context, request *rpc.Reader, response *rpc.Writer) error {
	s, term := b.shard(record.Shard(request.Int())), record.Term(request.Int())
	applied, version := record.Index(request.Int()), uint64(request.Int())
	if request.Invalid {
		return apierr.ErrInvalidRequest
	}
	// The lease ends here and no earlier, so that the leader does not send the consumers right back.
	state := b.config.Replication.Roster().Registry().State(b.Node())
	mayStop := b.stopping.Load() || state == members.Draining || state.IsGoing()
	if s != nil && mayStop {
		s.endLease()
	}
	response.Bool(s != nil && !mayStop && b.selectsByRack() && b.View().Version() >= version && s.hasCaughtUp(applied) && s.acceptLease(term))
	return nil
}

func (b *Broker) selectsByRack() bool {
	byRack, _ := meta.ParseReplicaSelector(b.config.Limits.BrokerConfigs[meta.KeyReplicaSelector])
	return byRack
}

func (s *shard) hasCaughtUp(applied record.Index) bool {
	return s.machine.readComplete(s.group.Ready) == nil && s.group.Status().Applied >= applied
}

func (s *shard) acceptLease(term record.Term) bool {
	leader := s.group.Leader()
	s.mu.Lock()
	l := &s.leases
	if s.closed || leader.Node < 0 || leader.Term != term || time.Since(l.failedAt) < leasePause {
		s.mu.Unlock()
		return false
	}
	l.leader, l.term, l.expires = leader.Node, term, time.Now().Add(leaseTime)
	if l.expiry == nil {
		l.expiry = time.AfterFunc(leaseTime, s.wakeFetches)
	}
	l.expiry.Reset(leaseTime)
	waiting := len(s.delayedFetches) > 0
	s.mu.Unlock()
	if waiting { // A fetch may wait for longer than one watch lasts.
		s.group.WatchCommits()
	}
	return true
}

func (s *shard) endLease() {
	s.mu.Lock()
	s.leases.expires = time.Time{}
	s.mu.Unlock()
	s.wakeFetches()
}

// ReleaseConsumers prepares an orderly stop: it gives consumers with a rack the time to follow a redirect
// to another node. Several clients wait for minutes if the node to which they were sent just disappears.
// It returns at once if there are no such consumers, or no nodes that could serve them.
func (b *Broker) ReleaseConsumers() {
	b.stopping.Store(true)
	if time.Since(time.Unix(b.rackFetchedAt.Load(), 0)) > time.Minute || len(b.config.Replication.Roster().Nodes()) == 1 || b.CheckQuorum() != nil {
		return
	}
	b.config.Replication.HandOverLeadership()
	_ = sleep.For(context.Background(), leaseTime) // That context never ends.
}

func (s *shard) wakeFetches() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for w := range s.delayedFetches {
		w.complete()
	}
}
