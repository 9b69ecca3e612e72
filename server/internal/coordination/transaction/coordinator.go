package transaction

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

const (
	// patience is how long a request waits for the end of the previous transaction. Clients that are refused come back much later.
	patience = 500 * time.Millisecond
	// tickInterval is how often transactions that take too long are looked for.
	tickInterval = time.Second
	// expiryInterval is how often ids that nobody uses any more are looked for.
	expiryInterval = 10 * time.Minute
	// maxIDs is how many transactional ids a shard remembers. Some clients use a new one for each transaction: the ones that were idle for
	// longest are forgotten. Twice as many are refused.
	maxIDs = 100_000
	// minBackoff and maxBackoff bound the pause before markers are sent again.
	minBackoff = 10 * time.Millisecond
	maxBackoff = time.Second
)

// Config is what a coordinator asks of its shard and of the node.
type Config struct {
	Shard record.Shard
	Index *index.Index
	// Propose has commands replicated, see coordinator.Config.
	Propose func(commands []byte, done func(error))
	// VerifyLeader returns nil when this node still led the shard after the call began.
	VerifyLeader func(ctx context.Context) error
	// NewProducerID returns a producer id that nobody else has.
	NewProducerID func(ctx context.Context) (int64, error)
	// End ends a transaction in all its partitions and groups, or as many as it can. It returns nil when none is left.
	End func(ctx context.Context, id string, s *State) error
	// Now returns the cluster's time of day, and Passed one that a majority's clocks have reached, if it is known.
	Now    func() time.Time
	Passed func() (time.Time, bool)

	MaxTimeout time.Duration // of a transaction
	Expiry     time.Duration // of an id after its last transaction
	KeepsIDs   func() bool   // whether that expiry is paused; may be nil
	Logger     *slog.Logger
}

// A Coordinator coordinates the transactional ids of one data shard while its node leads that.
type Coordinator struct {
	config Config

	mu         sync.Mutex // guards the fields up to nextExpiry; never held while waiting
	states     map[string]*State
	ongoing    map[string]ongoing // what the next tick looks at
	proposals  map[uint64]*bool   // by token: whether the record was applied
	token      uint64
	leadership context.Context // nil while another node leads
	endLeading context.CancelFunc
	ending     map[string]chan struct{} // closed when the id's transaction has ended, or the leadership has
	timer      *time.Timer              // runs while there are ids
	nextExpiry time.Time
	trimming   bool // ids are being forgotten because there are many

	running sync.WaitGroup
}

// ongoing is what this leader remembers of an ongoing transaction.
type ongoing struct {
	number  uint64
	since   time.Time // when it was seen first
	retryAt time.Time // of a failed abort
}

// New returns a coordinator without transactional ids.
func New(config Config) *Coordinator {
	return &Coordinator{
		config: config, states: map[string]*State{}, ongoing: map[string]ongoing{}, proposals: map[uint64]*bool{}, token: rand.Uint64(),
		ending: map[string]chan struct{}{},
	}
}

// Load replaces the replicated state by what the index holds. Called on the state machine's goroutine while another node leads.
func (c *Coordinator) Load() error {
	states := map[string]*State{}
	rows, scanError := c.config.Index.Scan(c.config.Shard, []byte{kinds.RowTransaction})
	for key, value := range rows {
		r, err := ParseRow(value)
		if err != nil {
			return fmt.Errorf("shard %d: transactional id %q: %w", c.config.Shard, key[1:], err)
		}
		states[string(key[1:])] = r
	}
	if err := scanError(); err != nil {
		return fmt.Errorf("shard %d: read transactions: %w", c.config.Shard, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.states = states
	return nil
}

// Replay applies the body of a command of kinds.CommandTransaction. Called on the state machine's goroutine.
func (c *Coordinator) Replay(batch *index.Batch, body []byte) error {
	r, err := parseRecord(body)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	current, revision := c.states[r.id], uint64(0)
	if current != nil {
		revision = current.revision
	}
	if revision != r.revision {
		return nil
	}
	if applied := c.proposals[r.token]; applied != nil {
		*applied = true
	}
	key := RowKey(r.id)
	if r.next == nil {
		delete(c.states, r.id)
		batch.Delete(c.config.Shard, key)
		return nil
	}
	c.states[r.id] = r.next
	if c.leadership != nil && r.next.Phase.isEnding() {
		c.startEnding(r.id) // whether or not somebody still waits for the decision
	}
	batch.Put(c.config.Shard, key, r.next.append(nil))
	return nil
}

// BecomeLeader begins to coordinate: transactions whose end was decided are ended.
func (c *Coordinator) BecomeLeader() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.follow()
	c.leadership, c.endLeading = context.WithCancel(context.Background())
	c.nextExpiry = time.Now().Add(expiryInterval)
	for id, s := range c.states {
		if s.Phase.isEnding() {
			c.startEnding(id)
		}
	}
	c.scheduleTick()
}

// BecomeFollower ends what BecomeLeader began.
func (c *Coordinator) BecomeFollower() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.follow()
}

// follow ends the leadership, if there is one. The caller holds mu.
func (c *Coordinator) follow() {
	if c.leadership == nil {
		return
	}
	c.endLeading()
	c.leadership = nil
	clear(c.ongoing)
	if c.timer != nil {
		c.timer.Stop()
		c.timer = nil
	}
}

// Close refuses all requests and ends the goroutines.
func (c *Coordinator) Close() {
	c.BecomeFollower()
	c.running.Wait()
}

// update replaces the state of an id as decide says, and returns the new one. While the previous transaction is ending, it waits for a
// moment.
func (c *Coordinator) update(ctx context.Context, id string, decide change) (*State, error) {
	waited := false
	for {
		c.mu.Lock()
		leadership, current, ending, full := c.leadership, c.states[id], c.ending[id], len(c.states) >= 2*maxIDs
		c.mu.Unlock()
		if leadership == nil {
			return nil, apierr.ErrNotCoordinator
		}
		next, err := decide(current)
		switch {
		case errors.Is(err, apierr.ErrConcurrentTransactions) && ending != nil && !waited:
			waited = true
			awaitEnd(ctx, ending)
			continue
		case err != nil || next == nil:
			// A deposed leader does not know what its successor has decided.
			if leaderError := c.config.VerifyLeader(ctx); leaderError != nil {
				return nil, fmt.Errorf("%w: %w", apierr.ErrNotCoordinator, leaderError)
			}
			return current, err
		case current == nil && full:
			return nil, fmt.Errorf("%d transactional ids: %w", 2*maxIDs, apierr.ErrCoordinatorNotAvailable)
		}
		applied, err := c.replace(ctx, id, current, next)
		if err != nil {
			return nil, err
		}
		if applied {
			return next, nil
		}
	}
}

func awaitEnd(ctx context.Context, ended chan struct{}) {
	timeout := time.NewTimer(patience)
	defer timeout.Stop()
	select {
	case <-ended:
	case <-timeout.C:
	case <-ctx.Done():
	}
}

// replace has a new state replicated. It reports whether it was applied: the old one may have changed.
func (c *Coordinator) replace(ctx context.Context, id string, current, next *State) (bool, error) {
	r := stateRecord{id: id, next: next}
	if current != nil {
		r.revision = current.revision
	}
	if next != nil {
		next.revision = r.revision + 1
	}
	applied := false
	c.mu.Lock()
	c.token++
	r.token = c.token
	c.proposals[r.token] = &applied
	c.mu.Unlock()
	outcome := make(chan error, 1)
	c.config.Propose(record.AppendCommand(nil, kinds.CommandTransaction, r.append(nil)), func(err error) { outcome <- err })
	var err error
	select {
	case err = <-outcome:
	case <-ctx.Done():
		err = fmt.Errorf("%w: %w", apierr.ErrTimedOut, ctx.Err())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.proposals, r.token)
	switch {
	case errors.Is(err, apierr.ErrNotLeader):
		return false, apierr.ErrNotCoordinator
	case err != nil:
		return false, fmt.Errorf("%w: %w", apierr.ErrCoordinatorNotAvailable, err) // clients ask again, and that is safe
	}
	if c.leadership != nil {
		c.scheduleTick()
	}
	return applied, nil
}

// startEnding ends a transaction on a goroutine of its own. The caller holds mu.
func (c *Coordinator) startEnding(id string) {
	if c.ending[id] != nil {
		return
	}
	ended := make(chan struct{})
	c.ending[id] = ended
	ctx := c.leadership
	c.running.Go(func() { // ends with the leadership at the latest
		c.end(ctx, id)
		c.mu.Lock()
		delete(c.ending, id)
		if s := c.states[id]; c.leadership != nil && s != nil && s.Phase.isEnding() { // of the next leadership, or of another transaction
			c.startEnding(id)
		}
		c.mu.Unlock()
		close(ended)
	})
}

// end writes the markers of a transaction and notes that they are written.
func (c *Coordinator) end(ctx context.Context, id string) {
	for backoff := minBackoff; ctx.Err() == nil; backoff = min(2*backoff, maxBackoff) {
		c.mu.Lock()
		s := c.states[id]
		c.mu.Unlock()
		if s == nil || !s.Phase.isEnding() {
			return
		}
		err := c.config.End(ctx, id, s)
		if err == nil {
			_, err = c.update(ctx, id, complete(s.Number, c.config.Now().UnixMilli()))
		}
		if err == nil {
			return
		}
		c.config.Logger.Debug("transaction not ended yet", "id", id, "phase", s.Phase.String(), "error", err)
		_ = sleep.For(ctx, backoff) // The loop checks ctx.
	}
}
