package queue

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/delivery"
	"github.com/stela-db/stela/server/internal/security/access"
)

// retryPause is the pause before background work that has failed is tried again.
const retryPause = time.Second

// Config is what a Service needs from its node.
type Config struct {
	Broker    *broker.Broker
	Transport rpc.Transport
	Logger    *slog.Logger
	Metrics   *metrics.Registry
}

// A Service is one node's part of all queues.
type Service struct {
	config   Config
	broker   *broker.Broker
	handlers map[uint8]shardHandler
	started  time.Time
	commits  atomic.Uint64 // numbers the proposals
	slots    sync.Map      // see callSlots
	sessions sync.Map      // the open *Session of each Kafka worker
	failing  sync.Map      // the queue's name for each *active that cannot store its dead letters

	cold  coldBacklogs
	lines waitingLines

	discarded *metrics.Counter // see Backlog

	access      *access.Control // nil without access control; constant once accessKnown is set
	accessKnown atomic.Bool

	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex // guards leading, and running against a start while Close waits
	leading map[record.Shard]*leadership
}

// New returns a Service that also answers the other nodes. It must be called before the transport starts.
func New(config Config) *Service {
	s := &Service{config: config, broker: config.Broker, started: time.Now(), leading: map[record.Shard]*leadership{}}
	s.cold.all = map[backlogKey]*coldBacklog{}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.discarded = config.Metrics.Counter("stela_queue_discarded_records_total",
		"Unsettled records that queues lost because a request to this node deleted or reset them, or removed their topics.")
	s.handleCalls()
	s.spawn(s.runSweeps)
	return s
}

// Close ends the background work.
func (s *Service) Close() error {
	s.mu.Lock()
	s.cancel()
	for _, l := range s.leading {
		l.end()
	}
	s.mu.Unlock()
	s.running.Wait()
	return nil
}

// spawn runs work in the background, unless the service is closed.
func (s *Service) spawn(work func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() == nil {
		s.running.Go(work) // ends soon after Close at the latest
	}
}

// pause waits for retryPause, and reports whether the service still runs.
func (s *Service) pause() bool { return sleep.For(s.ctx, retryPause) == nil }

func (s *Service) now() delivery.Now {
	return delivery.Now{Date: s.broker.Now().UnixMilli(), Uptime: time.Since(s.started).Milliseconds()}
}

// A leadership holds what this node knows of a shard's queues during one generation of its
// sequencer. After a failed proposal or an election, the next one starts from the committed rows.
type leadership struct {
	shard      broker.CoordinatorShard
	generation uint64
	confirmed  atomic.Bool  // the metadata is at least as new as what earlier leaders went by
	pending    atomic.Int64 // records, in all states
	members    memberTable

	mu     sync.Mutex // guards states
	states map[delivery.ID]*active
}

// lead returns the current leadership of a shard, or apierr.ErrNotLeader.
func (s *Service) lead(ctx context.Context, shard broker.CoordinatorShard) (*leadership, error) {
	l, err := s.current(shard)
	if err != nil || l.confirmed.Load() {
		return l, err
	}
	// Older metadata would take the rows of a queue that was reset for outdated ones.
	if err := s.broker.ConfirmMetadata(ctx); err != nil {
		return nil, fmt.Errorf("%s: %w", err.Error(), apierr.ErrLeaderNotAvailable)
	}
	l.confirmed.Store(true)
	return l, nil
}

// current is lead without the confirmation. It forgets a leadership that is over.
func (s *Service) current(shard broker.CoordinatorShard) (*leadership, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	generation, err := shard.Generation()
	if s.ctx.Err() != nil {
		err = apierr.ErrNotLeader
	}
	l := s.leading[shard.ID()]
	if l != nil && (err != nil || l.generation != generation) {
		l.end()
		delete(s.leading, shard.ID())
		l = nil
	}
	if l == nil && err == nil {
		l = &leadership{shard: shard, generation: generation, states: map[delivery.ID]*active{}}
		s.leading[shard.ID()] = l
	}
	return l, err
}

func (l *leadership) isOver() bool {
	generation, err := l.shard.Generation()
	return errors.Is(err, apierr.ErrNotLeader) || generation != l.generation
}

// end stops the timers, which would keep the states in memory.
func (l *leadership) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, a := range l.states {
		a.timer.Stop()
	}
}
