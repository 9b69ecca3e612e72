package queue

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/delivery"
)

const (
	// surveyTimeout bounds the wait for a node's report on a worker.
	surveyTimeout = 500 * time.Millisecond
	// maxWithhold bounds the wait of a fetch that may get no records. Clients send a node one request
	// at a time, so a long poll would hold up the very acknowledgements that it waits for.
	maxWithhold = 200 * time.Millisecond
	// claimTimeout is how long after a session's last fetch the other nodes respect its claim.
	claimTimeout = time.Second
)

// A Session is the fetches of a Kafka worker from this node.
//
// Kafka's clients fetch ahead, and from all nodes at once, so a response of its own does not isolate a
// record. A node therefore locks such a record first, and then surveys the worker's sessions on all
// nodes. If they hold anything else, it withdraws the record and claims the worker's next turn. The
// survey also alerts the sessions, which deliver nothing until that claim and that lock have ended.
type Session struct {
	group, worker string
	holder        delivery.Holder
	// alerted makes the next fetch begin with a survey. A survey sets it before it counts locks, and a
	// fetch reads it again after it has taken locks, so one of the two always notices the other.
	alerted    atomic.Bool
	productive atomic.Bool // the worker has accepted a record, as far as this node knows
	// elsewhere is when the worker last met an isolated record, if that was on another node; or nil.
	elsewhere atomic.Pointer[time.Time]

	mu   sync.Mutex // guards last
	last sessionState
}

// A sessionState is what a session remembers of its last fetch.
type sessionState struct {
	partitions []*broker.Partition
	isolating  *broker.Partition // where it met an isolated record, and the next fetch begins; or nil
	claims     bool              // that record waits until the worker holds nothing
	fetched    time.Time
	served     time.Time // when a fetch was last allowed to get records
}

// OpenSession starts a session. worker must be the same on all nodes, and unique among all queues.
func (s *Service) OpenSession(group, worker string) *Session {
	session := &Session{group: group, worker: worker, holder: NewHolder(), last: sessionState{served: time.Now()}}
	session.alerted.Store(true) // It has missed the earlier surveys.
	s.sessions.Store(worker, session)
	return session
}

// CloseSession ends a session and its locks in the partitions. If the worker has asked for that, the
// close is orderly and waits for the commits. It returns the error of each partition that has one.
func (s *Service) CloseSession(ctx context.Context, session *Session, partitions []*broker.Partition, orderly bool) map[*broker.Partition]error {
	s.sessions.CompareAndDelete(session.worker, session)
	commits, failures := make([]*commit, len(partitions)), map[*broker.Partition]error{}
	for i, p := range partitions {
		commits[i], failures[p] = s.use(ctx, session.group, p, func(a *active) error {
			if orderly {
				a.state.Leave(session.holder, session.productive.Load())
			} else {
				a.state.ReleaseAll(session.holder)
			}
			return nil
		})
	}
	for i, p := range partitions {
		if orderly && failures[p] == nil {
			failures[p] = commits[i].wait(ctx)
		}
	}
	return failures
}

func (w *Session) load() sessionState {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.last
}

func (w *Session) store(state *sessionState) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.last = *state
}

// shorten returns how long a fetch waits for records. librdkafka asks one node after the other, so each
// single record of another node would otherwise cost it a whole long poll here.
func (w *Session) shorten(wait time.Duration) time.Duration {
	if at := w.elsewhere.Load(); at != nil && time.Since(*at) < claimTimeout {
		return min(wait, 2*time.Millisecond+time.Since(*at)/4)
	}
	return wait
}

// acquireInTurn is acquire for any worker. If a session may get no records now, it sets result.withhold.
func (s *Service) acquireInTurn(ctx context.Context, f *Fetch, result *Fetched) {
	w := f.Worker
	if w == nil || len(f.Partitions) == 0 {
		s.acquire(ctx, f, result, nil)
		return
	}
	state := w.load()
	state.partitions, state.fetched = f.Partitions, time.Now()
	w.store(&state)
	if s.hasTurn(ctx, w, state.claims) {
		s.acquire(ctx, f, result, state.isolating)
		keep := !w.alerted.Load()
		state.isolating, state.claims = nil, false
		if i := slices.IndexFunc(result.Partitions, func(d Delivered) bool { return d.Isolated }); i >= 0 {
			keep = s.survey(ctx, w, true).records <= 1
			w.elsewhere.Store(nil)
			state.isolating, state.claims = result.Partitions[i].Partition, !keep
		}
		if keep {
			state.served = state.fetched
		}
		if w.store(&state); keep {
			return
		}
		for i := range result.Partitions {
			s.Withdraw(f, &result.Partitions[i], nil)
		}
		result.Partitions = nil
	}
	w.alerted.Store(true)
	// The pause is random, so that two nodes that claim the same worker do not collide again.
	pause := min(2*time.Millisecond+time.Since(state.served)/4, maxWithhold)
	result.withhold = pause/2 + rand.N(pause/2)
}

// hasTurn reports whether a session may lock records.
func (s *Service) hasTurn(ctx context.Context, w *Session, claims bool) bool {
	if !w.alerted.Swap(false) {
		return true
	}
	all := s.survey(ctx, w, false)
	if claims {
		return all.records == 0
	}
	return !all.reserved
}

// holdings are what a worker has on all nodes.
type holdings struct {
	records  int64
	reserved bool // it has an isolated record, or one waits for it
}

// survey asks each node that leads a shard about a worker. A node that does not respond counts as
// empty, so that it does not stop the partitions of the others.
//
//	request:  worker, whether to alert its session
//	response: locked records, reserved, productive
func (s *Service) survey(ctx context.Context, w *Session, alert bool) (all holdings) {
	var request rpc.Writer
	writeText(&request, w.worker)
	request.Bool(alert)
	shards, _ := s.broker.CoordinatorShards() // Without shards there are no locks.
	asked := map[int32]bool{}
	for _, shard := range shards {
		node := shard.Leader()
		if asked[node] {
			continue
		}
		asked[node] = true
		ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
		if r, err := s.callNode(ctx, node, shard, kinds.CallQueueSurvey, request); err == nil {
			all = holdings{all.records + r.Int(), r.Bool() || all.reserved}
			w.productive.CompareAndSwap(false, r.Bool())
		}
		cancel()
	}
	return all
}

func (s *Service) handleSurvey(ctx context.Context, _ *leadership, r *rpc.Reader, w *rpc.Writer) error {
	session := &Session{}
	if found, ok := s.sessions.Load(readText(r)); ok {
		session = found.(*Session)
	}
	if r.Bool() {
		session.alerted.Store(true)
		session.elsewhere.Store(new(time.Now()))
	}
	state := session.load()
	here := holdings{reserved: state.claims && time.Since(state.fetched) < claimTimeout}
	for _, p := range state.partitions {
		_, _ = s.use(ctx, session.group, p, func(a *active) error {
			records, isolated := a.state.Holds(session.holder)
			here = holdings{here.records + int64(records), here.reserved || isolated}
			return nil
		}) // After an error, the locks are gone already.
	}
	w.Int(here.records)
	w.Bool(here.reserved)
	w.Bool(session.productive.Load())
	return checkMessage(r)
}
