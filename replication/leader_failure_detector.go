package replication

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

// A leader whose process is suspended or whose machine is frozen keeps its connections open. Raft alone takes
// up to two heartbeat timeouts to replace it: each follower's timer fires at a random time between one and
// two timeouts, and followers refuse a pre-vote while they still trust the leader.
//
// The detector is faster. A follower that has not heard from the leader for one timeout asks the other
// voters. If a majority has not heard from it for a timeout either, an election starts at once. This does not
// cause additional elections: such a leader has lost its lease and would step down anyway.
//
// The detector must not be wrong, because the node that starts the election skips the pre-vote. Therefore:
//
//   - All confirmations must refer to the same term, which has only one leader.
//   - A node must not mistake its own suspension for the leader's silence. It checks the time at short
//     intervals while a leader is silent. A late check discards the observations, and silence counts only after
//     a number of checks on time, since messages that arrived during a suspension have been read by then.
//   - The node that starts the election is determined by its number (Node.candidacyOrder). The others follow
//     after a delay each, in case it fails. A query makes the queried node ask as well, so that all delays
//     start at about the same time.
//
// A node that hears the leader, is in another term or has a stalled disk does not confirm. Raft's own timers
// remain as a fallback.
const (
	// The following constants are fractions of the heartbeat timeout. A leader that was silent for watchAfter
	// is checked at short intervals. Heartbeats normally arrive after a third at most.
	watchAfter = 3.0 / 4
	// unresponsiveAfter is the silence after which requests to a leader may remain unanswered.
	unresponsiveAfter = 1.0 / 2
	// watchInterval is the interval of these checks.
	watchInterval = 1.0 / 20
	// minAwake is how long the checks must have been on time before silence counts.
	minAwake = 1.0 / 5
	// maxLateness is the delay after which a check counts as late.
	maxLateness = 1.0 / 10
	// minQueryInterval is the minimum interval between two queries.
	minQueryInterval = 1.0 / 100
	// queryTimeout limits the time for a response.
	queryTimeout = 1.0 / 5

	contactRequestBytes  = 12
	contactResponseBytes = 8
)

func fraction(of time.Duration, share float64) time.Duration {
	return time.Duration(float64(of) * share)
}

// leaderContact is the last contact of a group on this node with its leader.
type leaderContact struct {
	in      *raftInstance
	contact time.Time
}

// silentLeader is the state of a leader that has been silent for longer than watchAfter.
type silentLeader struct {
	contact           time.Time
	since             time.Time // start of the uninterrupted sequence of checks
	electionScheduled bool      // a majority has confirmed the silence, and this node will start an election when it is its turn
}

// silenceDetector distinguishes the silence of a leader from a suspension of this process.
type silenceDetector struct {
	timeout time.Duration

	mu            sync.Mutex // guards the fields below
	nextCheck     time.Time  // when the next check is due
	silentLeaders map[*raftInstance]silentLeader
}

// check evaluates the contacts. It returns the leaders that have been silent for the timeout, and the time of
// the next check. Checks are rare as long as all leaders are heard.
func (d *silenceDetector) check(now time.Time, contacts []leaderContact) (silent []leaderContact, next time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	late := now.Sub(d.nextCheck) > fraction(d.timeout, maxLateness)
	next = now.Add(fraction(d.timeout, watchAfter))
	checkBy := func(t time.Time) {
		if t.After(now) && t.Before(next) {
			next = t
		}
	}
	var silentLeaders map[*raftInstance]silentLeader
	for _, s := range contacts {
		switch age := now.Sub(s.contact); {
		case age < fraction(d.timeout, watchAfter):
			checkBy(s.contact.Add(fraction(d.timeout, watchAfter)))
			continue
		case age >= 2*d.timeout: // Raft's own timer has fired, or there was no leader
			continue
		}
		v, ok := d.silentLeaders[s.in]
		if !ok || late || !v.contact.Equal(s.contact) {
			v = silentLeader{contact: s.contact, since: now}
		}
		if silentLeaders == nil {
			silentLeaders = map[*raftInstance]silentLeader{}
		}
		silentLeaders[s.in] = v
		checkBy(now.Add(fraction(d.timeout, watchInterval)))
		checkBy(s.contact.Add(d.timeout))
	}
	d.silentLeaders, d.nextCheck = silentLeaders, next
	for _, s := range contacts {
		if !silentLeaders[s.in].electionScheduled && d.silentForLocked(now, s) >= d.timeout {
			silent = append(silent, s)
		}
	}
	return silent, next
}

// silentFor returns how long a leader has been silent, or 0 if that may be due to a suspension of this
// process.
func (d *silenceDetector) silentFor(now time.Time, s leaderContact) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.silentForLocked(now, s)
}

func (d *silenceDetector) silentForLocked(now time.Time, s leaderContact) time.Duration {
	v, ok := d.silentLeaders[s.in]
	switch {
	case !ok || !v.contact.Equal(s.contact):
		return 0
	case now.Sub(d.nextCheck) > fraction(d.timeout, maxLateness): // this process is being suspended
		return 0
	case now.Sub(v.since) < fraction(d.timeout, minAwake):
		return 0
	}
	return now.Sub(s.contact)
}

// markElectionScheduled prevents further queries about this silence.
func (d *silenceDetector) markElectionScheduled(s leaderContact) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if v, ok := d.silentLeaders[s.in]; ok && v.contact.Equal(s.contact) {
		v.electionScheduled = true
		d.silentLeaders[s.in] = v
	}
}

// leaderWatch monitors the leaders of all shards that this node follows.
type leaderWatch struct {
	node         *Node
	detector     silenceDetector
	peerSuspects chan struct{} // capacity 1; another node has queried this one, which confirmed the silence
}

func newLeaderWatch(n *Node) *leaderWatch {
	return &leaderWatch{node: n, detector: silenceDetector{timeout: n.config.HeartbeatTimeout}, peerSuspects: make(chan struct{}, 1)}
}

// run runs until the node is closed.
func (w *leaderWatch) run() {
	timeout := w.detector.timeout
	timer := time.NewTimer(0)
	defer timer.Stop()
	querying, done := false, make(chan struct{}, 1)
	var lastQuery, nextQuery time.Time // time of the last query and earliest time of the next one
	for {
		now := time.Now()
		silent, next := w.detector.check(now, w.leaderContacts())
		switch {
		case len(silent) == 0 || querying:
		case now.Before(nextQuery):
			if nextQuery.Before(next) {
				next = nextQuery
			}
		default:
			lastQuery, nextQuery = now, now.Add(fraction(timeout, watchInterval))
			querying = w.node.spawn(func() {
				w.queryVoters(silent)
				done <- struct{}{}
			})
		}
		timer.Reset(time.Until(next))
		requested := w.peerSuspects
		if querying {
			requested = nil // wait for the running query first
		}
		select {
		case <-timer.C:
		case <-requested:
			nextQuery = lastQuery.Add(fraction(timeout, minQueryInterval))
		case <-done:
			querying = false
		case <-w.node.ctx.Done():
			return
		}
	}
}

// leaderContacts returns the last contact with each leader on another node. It also updates Raft's election
// timeouts.
func (w *leaderWatch) leaderContacts() []leaderContact {
	var contacts []leaderContact
	for _, g := range w.node.allGroups() {
		in := g.currentInstance()
		if in == nil {
			continue
		}
		in.updateElectionTimeout()
		if in.raft.State() != raft.Leader {
			contacts = append(contacts, leaderContact{in, in.raft.LastContact()})
		}
	}
	return contacts
}

// suspectedLeader is a silent leader while the other voters are queried.
type suspectedLeader struct {
	leaderContact
	leader        transport.Peer
	term          uint64
	voters        []transport.Peer // voters other than the leader and this node
	confirmations int              // number of voters without contact, including this node
	needed        int
}

// newSuspicion prepares a query about a silent leader. It returns false if this node is not a follower or
// could not become the leader.
func (l leaderContact) newSuspicion() (*suspectedLeader, bool) {
	in := l.in
	_, id := in.raft.LeaderWithID()
	leader, err := transport.ParseServerID(id)
	if id == "" || err != nil || in.raft.State() != raft.Follower || in.store.isStalled() {
		return nil, false
	}
	suspect := &suspectedLeader{leaderContact: l, leader: leader, term: in.raft.CurrentTerm()}
	voters := 0
	for _, server := range in.raft.GetConfiguration().Configuration().Servers {
		peer, err := transport.ParseServerID(server.ID)
		switch {
		case err != nil || server.Suffrage != raft.Voter:
			continue
		case peer == in.group.node.self():
			suspect.confirmations = 1
		case peer != leader:
			suspect.voters = append(suspect.voters, peer)
		}
		voters++
	}
	suspect.needed = voters/2 + 1
	return suspect, suspect.confirmations == 1 && 1+len(suspect.voters) >= suspect.needed
}

// queryVoters asks the other voters whether the leaders are silent for them as well. For each leader for
// which a majority confirms this, the node schedules an election.
func (w *leaderWatch) queryVoters(silent []leaderContact) {
	ctx, cancel := context.WithTimeout(w.node.ctx, fraction(w.detector.timeout, queryTimeout))
	defer cancel()
	var suspects []*suspectedLeader
	queries := map[transport.Peer][]*suspectedLeader{} // one query per node for all shards
	for _, s := range silent {
		suspect, ok := s.newSuspicion()
		if !ok {
			continue
		}
		suspects = append(suspects, suspect)
		for _, peer := range suspect.voters {
			queries[peer] = append(queries[peer], suspect)
		}
	}
	var mu sync.Mutex // guards confirmations
	var calls sync.WaitGroup
	for peer, suspects := range queries {
		calls.Go(func() {
			silences, err := w.queryVoter(ctx, peer, suspects)
			if err != nil {
				w.node.config.Logger.Debug("query leader contact", "node", peer.Node, "error", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			for i, suspect := range suspects {
				if silences[i] >= w.detector.timeout {
					suspect.confirmations++
				}
			}
		})
	}
	calls.Wait()
	for _, suspect := range suspects {
		if suspect.confirmations >= suspect.needed && suspect.isSilent() {
			w.detector.markElectionScheduled(suspect.leaderContact)
			suspect.in.group.logger.Info("a majority has no contact with the leader", "leader", suspect.leader.Node, "term", suspect.term, "for", time.Since(suspect.contact))
			suspect.in.onLeaderSilent(suspect)
		}
	}
}

// isSilent reports whether the suspicion still holds and this process has not been suspended since.
func (suspect *suspectedLeader) isSilent() bool {
	now := leaderContact{suspect.in, suspect.in.raft.LastContact()}
	return now.contact.Equal(suspect.contact) && suspect.in.raft.CurrentTerm() == suspect.term && suspect.in.group.node.leaderWatch.detector.silentFor(time.Now(), now) > 0
}

// queryVoter returns how long the leaders have been silent for another node.
func (w *leaderWatch) queryVoter(ctx context.Context, peer transport.Peer, suspects []*suspectedLeader) ([]time.Duration, error) {
	request := make([]byte, 0, contactRequestBytes*len(suspects))
	for _, suspect := range suspects {
		request = binary.LittleEndian.AppendUint32(request, uint32(suspect.in.group.number))
		request = binary.LittleEndian.AppendUint64(request, suspect.term)
	}
	b, err := w.node.endpoint.CallControl(ctx, peer, kinds.CallLeaderContact, request)
	if err != nil {
		return nil, err
	}
	if len(b) != contactResponseBytes*len(suspects) {
		return nil, fmt.Errorf("leader contact response of %d bytes for %d leaders: %w", len(b), len(suspects), record.ErrCorrupt)
	}
	silences := make([]time.Duration, len(suspects))
	for i := range silences {
		silences[i] = time.Duration(binary.LittleEndian.Uint64(b[contactResponseBytes*i:]))
	}
	return silences, nil
}

// handleLeaderContact returns how long the leaders of the given shards and terms have been silent for this
// node:
//
//	request:  shard u32, term u64 for each leader
//	response: nanoseconds u64 for each leader; 0 if this node hears it or follows no leader of that term, and
//	          the longest duration if its address refuses connections
func (w *leaderWatch) handleLeaderContact(_ context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	if len(request)%contactRequestBytes != 0 || len(request) > contactRequestBytes*(MaxDataShards+1) {
		return nil, fmt.Errorf("leader contact request of %d bytes: %w", len(request), record.ErrCorrupt)
	}
	response := make([]byte, 0, len(request)/contactRequestBytes*contactResponseBytes)
	confirmed := false
	groups := w.node.allGroups()
	for q := range slices.Chunk(request, contactRequestBytes) {
		silence := time.Duration(0)
		at, ok := slices.BinarySearchFunc(groups, record.Shard(binary.LittleEndian.Uint32(q)), func(g *Group, s record.Shard) int {
			return cmp.Compare(g.number, s)
		})
		if ok {
			silence = w.silenceInTerm(groups[at], binary.LittleEndian.Uint64(q[4:]))
		}
		confirmed = confirmed || silence >= w.detector.timeout
		response = binary.LittleEndian.AppendUint64(response, uint64(silence))
	}
	if confirmed { // start this node's own query now, so that the delays begin at the same time
		select {
		case w.peerSuspects <- struct{}{}:
		default:
		}
	}
	return response, nil
}

// silenceInTerm returns how long the leader of the given term has been silent for this node.
func (w *leaderWatch) silenceInTerm(g *Group, term uint64) time.Duration {
	in := g.currentInstance()
	if in == nil || in.raft.State() == raft.Leader || in.raft.CurrentTerm() != term || in.store.diskFailed() {
		return 0
	}
	if in.isLeaderRefusing() {
		return math.MaxInt64
	}
	return w.detector.silentFor(time.Now(), leaderContact{in, in.raft.LastContact()})
}

// IsLeaderSilent reports whether the leader is another node that has been silent for longer than usual.
// Requests to it may remain unanswered.
func (g *Group) IsLeaderSilent() bool {
	in := g.currentInstance()
	return in != nil && in.raft.State() != raft.Leader && time.Since(in.raft.LastContact()) >= fraction(g.node.config.HeartbeatTimeout, unresponsiveAfter)
}
