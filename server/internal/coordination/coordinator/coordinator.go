// Package coordinator runs the consumer groups of one data shard on the node that leads it, and keeps their state up to
// date on all others.
//
// server/internal/coordination/group decides what a request means; this package proposes the resulting records. A response is sent only after the
// records it depends on are committed. A committed offset is never missed, whichever node has coordinated the group since.
// apierr.ErrNotCoordinator and ErrCoordinatorLoading mean that nothing was done.
//
// Requests are decided on the goroutines of their callers, one at a time. The only goroutine of its own is the timer's.
package coordinator

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/clock"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/coordination/group"
)

const (
	// maxCommandBytes is about how many bytes of records one proposal holds. A single record may exceed it.
	maxCommandBytes = 1 << 20
	// offsetCleanupDelay is how long deletions of topics are gathered before their offsets are removed.
	offsetCleanupDelay = 100 * time.Millisecond
	// restartTimeout bounds one attempt to begin a new leadership after a record was refused.
	restartTimeout = 5 * time.Second
	// restartBackoff is the pause after a failed one.
	restartBackoff = 100 * time.Millisecond
)

// Config is what a coordinator asks of the shard that its groups live in, and of the node.
type Config struct {
	Shard record.Shard
	Index *index.Index
	Group Group
	// Propose has commands replicated, all or none, in the order of the calls. It must not block. done is called once, by
	// any goroutine: nil when they are committed and replayed here, apierr.ErrNotLeader when they never will be, ErrTimedOut
	// when nobody knows.
	Propose func(commands []byte, done func(error))
	// CheckSpace returns why the cluster has no room for more offsets, or nil.
	CheckSpace func() error
	// Supports reports whether all replicas of the shard know a feature.
	Supports      func(meta.Feature) bool
	Metadata      Metadata
	Clock         *clock.Clock
	BrokerConfigs map[string]string
}

// A Group is the shard's Raft group.
type Group interface {
	Leader() replication.Leadership
	// VerifyLeader returns nil when this node still led after the call began.
	VerifyLeader(ctx context.Context) error
	// Barrier returns nil when everything that was proposed before is committed and applied here.
	Barrier(ctx context.Context) error
}

// Metadata is what this node knows of the cluster's topics.
type Metadata interface {
	View() *meta.View
	// NotFoundError returns notFound, or ErrLeaderNotAvailable while this node may not know all topics yet.
	NotFoundError(notFound error) error
}

// A Coordinator runs the groups of one data shard.
type Coordinator struct {
	config Config

	mu                sync.Mutex // guards the fields up to closed; never held while waiting for a commit
	machine           *group.StateMachine
	leadership        *leadership // nil while another node leads
	term              record.Term
	token             uint64 // of the last request
	timer             *time.Timer
	nextTick          time.Time // when the machine wants to be ticked; zero for never
	nextOffsetCleanup time.Time // when offsets of deleted partitions are to be forgotten; zero for never
	deletions         uint64    // of the view when they were forgotten last
	closed            bool

	expressions expressionCache // has locks of its own

	ctx     context.Context // ends at close
	cancel  context.CancelFunc
	startMu sync.Mutex // guards running against a start while close waits
	running sync.WaitGroup
}

// New returns a coordinator without groups. Nothing runs before BecomeLeader.
func New(config Config) *Coordinator {
	c := &Coordinator{config: config}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.machine = c.newMachine()
	return c
}

// newMachine returns a machine without groups.
func (c *Coordinator) newMachine() *group.StateMachine {
	config := groupConfig(c.config.BrokerConfigs)
	config.Date = func(now time.Time) int64 { return c.config.Clock.FromLocal(now).UnixMilli() }
	config.Topics = func() group.Topics { return c.topics() }
	config.IsQueue = func(name string) bool { return c.config.Metadata.View().Group(name).IsQueue }
	config.Timeouts = func(name string) (session, heartbeat time.Duration) {
		options := &c.config.Metadata.View().Group(name).Options
		return options.ConsumerSession, options.ConsumerHeartbeat
	}
	config.OffsetsInLogOrder = func() bool { return c.config.Supports(meta.OffsetsInLogOrder) }
	config.DeletesPending = func() bool { return c.config.Supports(meta.DeletedPendingOffsets) }
	config.ExpiryDate = func(time.Time) (int64, bool) {
		date, known := c.config.Clock.LowerBound()
		return date.UnixMilli(), known && !c.config.Metadata.View().IsRetentionPaused()
	}
	return group.New(config)
}

// groupConfig returns what the broker's configs say of groups. They were checked; what is missing is zero, which is the default.
func groupConfig(configs map[string]string) group.Config {
	number := func(name string) int64 {
		n, err := strconv.ParseInt(strings.TrimSpace(configs[name]), 10, 64)
		if err != nil {
			return 0
		}
		return n
	}
	milliseconds := func(name string) time.Duration { return time.Duration(number(name)) * time.Millisecond }
	initialDelay := meta.DefaultGroupInitialDelayMs * time.Millisecond // zero cannot stand for this default: it means no delay
	if _, set := configs[meta.KeyGroupInitialDelayMs]; set {
		initialDelay = milliseconds(meta.KeyGroupInitialDelayMs)
	}
	return group.Config{
		MinSessionTimeout:      milliseconds(meta.KeyGroupMinSessionMs),
		MaxSessionTimeout:      milliseconds(meta.KeyGroupMaxSessionMs),
		InitialRebalanceDelay:  initialDelay,
		OffsetsRetention:       time.Duration(number(meta.KeyOffsetsRetentionMinutes)) * time.Minute,
		RetentionCheckInterval: milliseconds(meta.KeyOffsetsRetentionCheckMs),
		MaxOffsetMetadataBytes: int(number(meta.KeyOffsetMetadataMaxBytes)),
		MaxMembers:             int(number(meta.KeyGroupMaxSize)),

		ConsumerSessionTimeout:    milliseconds(meta.KeyConsumerSessionMs),
		ConsumerHeartbeatInterval: milliseconds(meta.KeyConsumerHeartbeatMs),
		ConsumerMaxMembers:        int(number(meta.KeyConsumerMaxSize)),
	}
}

// Load replaces the replicated state by what the index holds, at the start and after a restore. Called on the state
// machine's goroutine.
func (c *Coordinator) Load() error {
	machine := c.newMachine()
	rows, scanError := c.config.Index.Scan(c.config.Shard, []byte{kinds.RowGroup})
	for key, value := range rows {
		if err := machine.Load(key[1:], value); err != nil {
			return fmt.Errorf("shard %d: %w", c.config.Shard, err)
		}
	}
	if err := scanError(); err != nil {
		return fmt.Errorf("shard %d: read groups: %w", c.config.Shard, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.machine = machine
	return nil
}

// Replay applies the body of a command of kinds.CommandGroup and puts changed rows into batch. Called on the state machine's
// goroutine.
func (c *Coordinator) Replay(batch *index.Batch, body []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.machine.Replay(body, func(key, value []byte) {
		row := append([]byte{kinds.RowGroup}, key...)
		if value == nil {
			batch.Delete(c.config.Shard, row)
			return
		}
		batch.Put(c.config.Shard, row, value)
	})
}

// BecomeLeader begins to coordinate. Calls of BecomeLeader and BecomeFollower are serial; neither waits for proposals.
func (c *Coordinator) BecomeLeader(term record.Term) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	c.term = term
	c.startLeadership()
}

// startLeadership begins a leadership. The caller holds mu.
func (c *Coordinator) startLeadership() {
	c.endLeadership(apierr.ErrNotCoordinator)
	c.leadership = newLeadership()
	c.nextOffsetCleanup = time.Now().Add(offsetCleanupDelay)
	c.applyEffects(c.machine.Lead(time.Now()))
}

// endLeadership ends the leadership, if there is one: those who wait for its answers get err. The caller holds mu.
func (c *Coordinator) endLeadership(err error) {
	if c.leadership == nil {
		return
	}
	c.machine.Follow() // its answers are dropped: err says more than they do
	if c.timer != nil {
		c.timer.Stop()
	}
	c.leadership.fail(err)
	c.leadership = nil
}

// BecomeFollower ends what BecomeLeader began. Who waits for an answer gets ErrNotCoordinator.
func (c *Coordinator) BecomeFollower() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.endLeadership(apierr.ErrNotCoordinator)
	c.term = 0
}

// Close refuses all requests and ends the goroutines.
func (c *Coordinator) Close() {
	c.mu.Lock()
	c.closed = true
	c.endLeadership(apierr.ErrShuttingDown)
	c.mu.Unlock()
	c.startMu.Lock()
	c.cancel()
	c.startMu.Unlock()
	c.running.Wait()
}

// Handle decides a request and waits for its answer, which is of the type that the request's documentation names; it may
// be there beside an error.
func (c *Coordinator) Handle(ctx context.Context, request group.Request) (group.Response, error) {
	switch r := request.(type) {
	case *group.OffsetCommit:
		return c.commitOffsets(r, func(known *group.OffsetCommit) (group.Response, error) { return c.submit(ctx, known) })
	case *group.EndTransaction:
		return c.submitIf(ctx, r, func(current *leadership) error { return current.endTransaction(r) })
	case *group.OffsetFetch:
		return c.fetchOffsets(ctx, r)
	case *group.ConsumerHeartbeat:
		return c.heartbeat(ctx, r)
	default:
		return c.submit(ctx, request)
	}
}

// submit has the state machine decide a request and waits for its answer.
func (c *Coordinator) submit(ctx context.Context, request group.Request) (group.Response, error) {
	return c.submitIf(ctx, request, func(*leadership) error { return nil })
}

// submitIf is submit for a request that is decided only if allowed returns nil. That is called with mu held.
func (c *Coordinator) submitIf(ctx context.Context, request group.Request, allowed func(current *leadership) error) (group.Response, error) {
	switch request.(type) {
	case *group.OffsetCommit, *group.TransactionalCommit:
		if err := c.config.CheckSpace(); err != nil { // other requests write little, and make room
			return nil, fmt.Errorf("%w: %w", apierr.ErrCoordinatorNotAvailable, err)
		}
	}
	response := make(chan group.Reply, 1)
	c.mu.Lock()
	current := c.leadership
	switch {
	case c.closed:
		c.mu.Unlock()
		return nil, apierr.ErrShuttingDown
	case current == nil && c.term != 0:
		c.mu.Unlock()
		return nil, apierr.ErrCoordinatorLoading
	case current == nil:
		c.mu.Unlock()
		return nil, apierr.ErrNotCoordinator
	}
	if err := allowed(current); err != nil {
		c.mu.Unlock()
		return nil, err
	}
	c.token++
	token := c.token
	if !current.addWaiter(token, response) {
		c.mu.Unlock()
		return nil, apierr.ErrCoordinatorLoading
	}
	c.applyEffects(c.machine.Handle(time.Now(), token, request))
	c.mu.Unlock()
	select {
	case a := <-response:
		if errors.Is(a.Err, group.ErrLeadershipLost) {
			a.Err = apierr.ErrNotCoordinator
		}
		return a.Response, a.Err
	case <-ctx.Done():
		current.removeWaiter(token)
		return nil, fmt.Errorf("group request: %w: %w", apierr.ErrTimedOut, ctx.Err())
	}
}

// applyEffects proposes records and has answers wait for them. The caller holds mu, so that records are proposed in the
// order in which they were decided.
func (c *Coordinator) applyEffects(effects group.Effects) {
	var commands [][]byte
	for _, entry := range effects.Records {
		if last := len(commands) - 1; last >= 0 && len(commands[last])+len(entry) <= maxCommandBytes {
			commands[last] = record.AppendCommand(commands[last], kinds.CommandGroup, entry)
			continue
		}
		commands = append(commands, record.AppendCommand(nil, kinds.CommandGroup, entry))
	}
	current := c.leadership
	waiting := current.addRound(effects.Responses, len(commands))
	if waiting == nil {
		return // restartLeadership is about to end this leadership
	}
	for _, command := range commands {
		c.config.Propose(command, func(err error) { c.onProposalDone(current, waiting, err) })
	}
	c.nextTick = effects.NextTick
	c.scheduleTick()
}

// onProposalDone is called when the outcome of a proposal is known, by any goroutine, perhaps with mu held.
func (c *Coordinator) onProposalDone(proposer *leadership, waiting *responseRound, err error) {
	if !proposer.completeProposal(waiting, err) {
		return
	}
	// A record was refused, so what was decided after it does not hold. restartLeadership finds out whether this node still leads.
	c.startMu.Lock()
	defer c.startMu.Unlock()
	if c.ctx.Err() != nil {
		return
	}
	c.running.Go(func() { c.restartLeadership(proposer) }) // ends when another leadership begins or none can, at the latest at Close
}

// restartLeadership ends a leadership that had a record refused. If this node leads all the same, as after a transfer of
// leadership that failed, it begins another one as soon as the outcome of every proposal is known.
func (c *Coordinator) restartLeadership(ended *leadership) {
	c.mu.Lock()
	if c.leadership != ended {
		c.mu.Unlock()
		return
	}
	c.endLeadership(apierr.ErrNotCoordinator)
	term := c.term
	c.mu.Unlock()
	if ended.awaitProposals(c.ctx) != nil {
		return
	}
	for {
		ctx, cancel := context.WithTimeout(c.ctx, restartTimeout)
		err := c.config.Group.Barrier(ctx)
		cancel()
		c.mu.Lock()
		if c.closed || c.leadership != nil || c.term != term || term == 0 {
			c.mu.Unlock()
			return // another leadership began or none is left
		}
		if err == nil {
			c.startLeadership()
			c.mu.Unlock()
			return
		}
		c.mu.Unlock()
		if leader := c.config.Group.Leader(); !leader.Local || leader.Term != term {
			return // replication will tell, if it has not yet
		}
		pause := time.NewTimer(restartBackoff)
		select {
		case <-pause.C:
		case <-c.ctx.Done():
			pause.Stop()
		}
	}
}

// scheduleTick moves the time of the next tick. The caller holds mu.
func (c *Coordinator) scheduleTick() {
	next := c.nextTick
	if next.IsZero() || !c.nextOffsetCleanup.IsZero() && c.nextOffsetCleanup.Before(next) {
		next = c.nextOffsetCleanup
	}
	switch {
	case next.IsZero():
		if c.timer != nil {
			c.timer.Stop()
		}
	case c.timer == nil:
		c.timer = time.AfterFunc(max(time.Until(next), 0), c.tick)
	default:
		c.timer.Reset(max(time.Until(next), 0))
	}
}

// tick runs on the timer's goroutine. After the end of a leadership it does nothing.
func (c *Coordinator) tick() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leadership == nil {
		return
	}
	now := time.Now()
	if !c.nextOffsetCleanup.IsZero() && !now.Before(c.nextOffsetCleanup) {
		view := c.config.Metadata.View()
		c.nextOffsetCleanup, c.deletions = time.Time{}, view.Deletions()
		c.token++
		c.applyEffects(c.machine.Handle(now, c.token, &group.DeletePartitionOffsets{IsDeleted: view.IsDeleted}))
	}
	c.applyEffects(c.machine.Tick(now))
}

// OnMetadataChange removes the offsets of deleted topics, soon. It does not block.
func (c *Coordinator) OnMetadataChange() {
	deletions := c.config.Metadata.View().Deletions()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leadership != nil && deletions != c.deletions && c.nextOffsetCleanup.IsZero() {
		c.nextOffsetCleanup = time.Now().Add(offsetCleanupDelay)
		c.scheduleTick()
	}
}
