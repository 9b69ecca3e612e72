package replicas

import (
	"context"
	"encoding/binary"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/varint"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
)

const (
	// CacheTTL is how old an answer about replicas may be.
	CacheTTL = time.Second
	// countTTL is how old an answer of CountInSync may be.
	countTTL = 100 * time.Millisecond
	// Timeout bounds the wait for the leaders of shards: a client's metadata must not wait for a node that hangs.
	Timeout = 300 * time.Millisecond
	// maxInSyncLag is how many entries a follower may be behind and still count as in sync.
	maxInSyncLag = 512
	// maxInSyncDelay is how far it may be behind instead. Under load, more entries than that are on their way to a distant node.
	maxInSyncDelay = time.Second
	// MaxInSyncAge is how long ago a follower may last have had all that its leader had then. This finds followers that hang.
	MaxInSyncAge = 10 * time.Second
)

// A State says which replicas are in sync with their leaders and which nodes cannot be reached. It is shared: nothing in it
// may be changed.
type State struct {
	nodes    []int32   // of the cluster, sorted
	assigned [][]int32 // the same by shard, the preferred leader first
	inSync   [][]int32 // by shard
	offline  [][]int32 // by shard
	tracker  *Tracker
}

// Nodes returns the nodes, sorted, that keep a replica: of each shard, all of the cluster.
func (s *State) Nodes() []int32 { return s.nodes }

// InSync returns the nodes, sorted, whose replica of a shard is in sync with its leader's. Of a shard whose leader is
// unknown, or did not answer, these are the nodes that are connected.
func (s *State) InSync(id record.Shard) []int32 {
	if int(id) >= len(s.inSync) {
		return s.nodes
	}
	return s.inSync[id]
}

// Offline returns the nodes, sorted, that neither this node nor the leader of the shard reaches.
func (s *State) Offline(id record.Shard) []int32 {
	if int(id) >= len(s.offline) {
		return nil
	}
	return s.offline[id]
}

// Unreachable returns the nodes that neither this node nor the leader of any shard reaches. This node, a node that leads a
// shard, and one that has just connected with this node again are never among them.
func (s *State) Unreachable() []int32 {
	var unreachable []int32
	for _, node := range s.nodes {
		missing := len(s.offline) > 0
		for _, offline := range s.offline {
			missing = missing && slices.Contains(offline, node)
		}
		if missing {
			unreachable = append(unreachable, node)
		}
	}
	if len(unreachable) == 0 {
		return nil
	}
	present := append(s.tracker.connected(), s.tracker.leaders(false)...)
	return slices.DeleteFunc(unreachable, func(node int32) bool { return slices.Contains(present, node) })
}

// Config is what a tracker works with.
type Config struct {
	Node        int32
	Replication *replication.Node
	Logger      *slog.Logger
}

// A Tracker knows the state of all replicas, as of a second ago at most.
type Tracker struct {
	config Config

	mu       sync.Mutex // guards all below; it is not held while other nodes are asked
	cached   *State
	cachedAt time.Time
	refresh  chan struct{}               // closed when the leaders that are being asked have answered; nil while none is
	goals    map[followerKey]catchUpGoal // of the shards led here
	counts   []int                       // replicas in sync, by shard, for CountInSync; 0 for shards that other nodes lead
	countsAt time.Time
}

// A followerKey names another node's replica of a shard in one leadership.
type followerKey struct {
	shard record.Shard
	node  int32
	term  record.Term
}

// A catchUpGoal is the last entry that a leader had at some time, and that a follower did not have yet.
type catchUpGoal struct {
	last record.Index
	at   time.Time
}

// NewTracker returns a tracker, which answers the other nodes' questions from now on.
func NewTracker(config Config) *Tracker {
	t := &Tracker{config: config, goals: map[followerKey]catchUpGoal{}}
	config.Replication.Handle(kinds.CallInSyncReplicas, t.handleInSync)
	config.Replication.Handle(kinds.CallQuorum, t.handleQuorum)
	return t
}

// State returns the state of all replicas. Other nodes are asked about the shards that they lead, unless that was done less
// than CacheTTL ago. It returns within Timeout.
func (t *Tracker) State(ctx context.Context) *State {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	for {
		t.mu.Lock()
		cached, refresh := t.cached, t.refresh
		if cached != nil && time.Since(t.cachedAt) < CacheTTL {
			t.mu.Unlock()
			return cached
		}
		if refresh == nil {
			done := make(chan struct{})
			t.refresh = done
			t.mu.Unlock()
			return t.refreshAll(ctx, done)
		}
		t.mu.Unlock()
		select {
		case <-refresh:
		case <-ctx.Done():
			return t.merge(nil)
		}
	}
}

// refreshAll asks the leaders of all shards, caches the result and closes done.
func (t *Tracker) refreshAll(ctx context.Context, done chan struct{}) *State {
	var reported [][]int32
	if leaders := t.leaders(true); len(leaders) > 0 {
		responses := make([][][]int32, len(leaders))
		var calls sync.WaitGroup
		for i, leader := range leaders {
			calls.Go(func() { responses[i] = t.queryLeader(ctx, leader) }) // ends with ctx
		}
		calls.Wait()
		reported = make([][]int32, t.shards())
		for _, response := range responses {
			for id, nodes := range response {
				if nodes != nil {
					reported[id] = nodes
				}
			}
		}
	}
	state := t.merge(reported)
	t.mu.Lock()
	t.cached, t.cachedAt, t.refresh = state, time.Now(), nil
	t.mu.Unlock()
	close(done)
	return state
}

func (t *Tracker) shards() int { return t.config.Replication.Shards() + 1 }

// leaders returns the other nodes that lead shards. With responsive, those that followers no longer hear are left out.
func (t *Tracker) leaders(responsive bool) []int32 {
	var leaders []int32
	for id := range t.shards() {
		group := t.config.Replication.Group(record.Shard(id))
		if responsive && group.IsLeaderSilent() {
			continue // clients are looking for its successor just then, and must not wait for an answer that will not come
		}
		leader := group.Leader().Node
		if leader >= 0 && leader != t.config.Node && !slices.Contains(leaders, leader) {
			leaders = append(leaders, leader)
		}
	}
	return leaders
}

// queryLeader returns the nodes in sync, by shard, as another node says: nil for the shards that it does not lead.
func (t *Tracker) queryLeader(ctx context.Context, node int32) [][]int32 {
	response, err := t.config.Replication.Call(ctx, node, kinds.CallInSyncReplicas, nil)
	if err != nil {
		t.config.Logger.Debug("cannot read in-sync replicas from leader", "node", node, "error", err)
		return nil
	}
	inSync := make([][]int32, t.shards())
	r := varint.Reader{Buf: response}
	for len(r.Buf) > 0 {
		id, count := r.Int(), r.Int()
		if id < 0 || id >= int64(len(inSync)) || count < 0 || count > int64(len(r.Buf)) {
			return nil
		}
		inSync[id] = make([]int32, 0, count)
		for range count {
			inSync[id] = append(inSync[id], int32(r.Int()))
		}
	}
	if r.Invalid {
		return nil
	}
	return inSync
}

// handleInSync tells another node which replicas are in sync with the shards that are led here.
// For each shard, the response has its number, a count and that many nodes, all as varints.
func (t *Tracker) handleInSync(context.Context, int32, []byte) ([]byte, error) {
	var response []byte
	for id, nodes := range t.inSyncOfLedShards(maxInSyncLag) {
		if nodes == nil {
			continue
		}
		response = binary.AppendVarint(response, int64(id))
		response = binary.AppendVarint(response, int64(len(nodes)))
		for _, node := range nodes {
			response = binary.AppendVarint(response, int64(node))
		}
	}
	return response, nil
}

// merge combines what this node knows as a leader with what other leaders reported. Where neither says anything, the nodes
// that are connected count as in sync.
func (t *Tracker) merge(reported [][]int32) *State {
	connected := t.connected()
	led := t.inSyncOfLedShards(maxInSyncLag)
	s := &State{tracker: t, nodes: t.config.Replication.Roster().Nodes(), assigned: make([][]int32, len(led)), inSync: make([][]int32, len(led)), offline: make([][]int32, len(led))}
	for id := range led {
		s.assigned[id] = Assignment(t.config.Replication, record.Shard(id))
		s.inSync[id] = led[id]
		if s.inSync[id] == nil && id < len(reported) {
			s.inSync[id] = reported[id]
		}
		if s.inSync[id] == nil {
			s.inSync[id] = connected
		}
		for _, node := range s.nodes {
			if !slices.Contains(connected, node) && !slices.Contains(s.inSync[id], node) {
				s.offline[id] = append(s.offline[id], node)
			}
		}
	}
	return s
}

// connected returns this node and those that it is connected with, sorted.
func (t *Tracker) connected() []int32 {
	nodes := []int32{t.config.Node}
	for _, peer := range t.config.Replication.Peers() {
		if peer.Connected {
			nodes = append(nodes, peer.Node)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// CountInSync returns how many replicas of a shard are in sync, as of a moment ago, if this node leads it. As in Kafka, only the
// time since a replica had caught up counts here: under load, many entries are under way to a healthy follower.
func (t *Tracker) CountInSync(id record.Shard) (count int, leads bool) {
	t.mu.Lock()
	counts, countsAt := t.counts, t.countsAt
	t.mu.Unlock()
	if time.Since(countsAt) >= countTTL {
		led := t.inSyncOfLedShards(math.MaxUint64)
		counts = make([]int, len(led))
		for i := range led {
			counts[i] = len(led[i])
		}
		t.mu.Lock()
		t.counts, t.countsAt = counts, time.Now()
		t.mu.Unlock()
	}
	if int(id) >= len(counts) {
		return 0, false
	}
	return counts[id], counts[id] > 0
}

// inSyncOfLedShards returns the nodes in sync, sorted, by shard: nil for shards that other nodes lead. They lack at most maxLag
// entries, or those of maxInSyncDelay.
func (t *Tracker) inSyncOfLedShards(maxLag uint64) [][]int32 {
	status := ReadStatus(t.config.Node, t.config.Replication)
	connected := t.connected()
	now := time.Now()
	led := make([][]int32, len(status.Shards))
	t.mu.Lock()
	defer t.mu.Unlock()
	for id := range status.Shards {
		shard := &status.Shards[id]
		if shard.Leader != status.Node {
			continue
		}
		led[id] = []int32{status.Node}
		for _, f := range shard.Followers {
			caughtUp := t.isCaughtUp(shard, f, now)
			if caughtUp && f.Voter && (f.Lag <= maxLag || f.Delay < maxInSyncDelay) && slices.Contains(connected, f.Node) {
				led[id] = append(led[id], f.Node)
			}
		}
		slices.Sort(led[id])
	}
	for key := range t.goals { // of leaderships that have ended
		if int(key.shard) >= len(status.Shards) { // It was added after the status was read.
			continue
		}
		if shard := &status.Shards[key.shard]; shard.Leader != status.Node || shard.Term != key.term {
			delete(t.goals, key)
		}
	}
	return led
}

// isCaughtUp reports whether a follower has what this node had at some time within MaxInSyncAge. The time counts from the
// first question, since nothing runs before. The caller holds mu.
func (t *Tracker) isCaughtUp(shard *ShardStatus, f FollowerStatus, now time.Time) bool {
	key := followerKey{shard: shard.Shard, node: f.Node, term: shard.Term}
	goal, ok := t.goals[key]
	if !ok || f.Match >= goal.last {
		t.goals[key] = catchUpGoal{last: shard.Last, at: now}
		return true
	}
	return now.Sub(goal.at) < MaxInSyncAge
}
