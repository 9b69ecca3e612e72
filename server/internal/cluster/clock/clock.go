// Package clock tells the time of day by the clocks of a majority of the nodes, so that one wrong clock neither dates
// what is written nor deletes anything.
//
// Now dates what is written; LowerBound is a time that a majority's clocks have reached, so what expired by then may be
// deleted. Between two comparisons both advance with this node's monotonic clock, which nobody can set. A node that is
// alone has only its own clock. All methods may be called from any goroutine; none waits but AwaitSync.
package clock

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
)

// A Transport carries calls between nodes. *replication.Node is one.
type Transport interface {
	Handle(kind uint8, handler func(ctx context.Context, from int32, request []byte) ([]byte, error))
	Call(ctx context.Context, node int32, kind uint8, request []byte) ([]byte, error)
}

// Config is what a clock works with.
type Config struct {
	Node      int32
	Nodes     func() []int32   // of the cluster, this one included
	Local     func() time.Time // this node's time of day, which may be wrong; default time.Now
	Transport Transport
	Logger    *slog.Logger
}

const (
	// syncInterval is how often the nodes' clocks are compared.
	syncInterval = 10 * time.Second
	// stepInterval is how often this node checks whether its own clock was set; if so, clocks are compared at once.
	stepInterval = time.Second
	// retryBackoff is the pause after a comparison that too few nodes answered, until the first one succeeds.
	retryBackoff = 100 * time.Millisecond
	// callTimeout bounds the wait for the other nodes' clocks.
	callTimeout = time.Second
	// measurementError is the difference that a slow answer can feign: up to it, this node's own clock counts.
	measurementError = time.Second
	// maxSkew is by how much clocks may differ and still agree.
	maxSkew = 5 * time.Second
	// firstSyncTimeout bounds how long a new leader waits for the first comparison.
	firstSyncTimeout = 500 * time.Millisecond
)

// A Clock is one node's view of the cluster's time of day.
type Clock struct {
	config Config
	last   atomic.Pointer[sample]

	noMajority bool // of run's goroutine: clocks differ and no majority agrees

	synced  chan struct{} // closed after the first comparison
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// A sample is the outcome of a comparison.
type sample struct {
	at               time.Time     // when it was, for its monotonic reading
	local            time.Time     // this node's clock then
	timestampOffset  time.Duration // from this node's clock to the one that records are dated by
	lowerBoundOffset time.Duration // from this node's clock to the latest time that a majority's clocks have reached
	hasMajority      bool          // a majority has answered
}

// New returns a clock that goes by this node's own until Start, and answers other nodes at once.
func New(config Config) *Clock {
	if config.Local == nil {
		config.Local = time.Now
	}
	c := &Clock{config: config, synced: make(chan struct{})}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.last.Store(&sample{at: time.Now(), local: config.Local()})
	config.Transport.Handle(kinds.CallClock, c.handleClock)
	return c
}

// Start begins to compare the nodes' clocks, until Close. A node that can never have peers need not call it.
func (c *Clock) Start() {
	c.running.Go(c.run) // ends at Close
}

func (c *Clock) isAlone() bool { return len(c.config.Nodes()) == 1 }

// Close ends the comparisons. The clock goes on by the last one.
func (c *Clock) Close() {
	c.cancel()
	c.running.Wait()
}

// Now returns the time by which what is written is dated.
func (c *Clock) Now() time.Time {
	if c.isAlone() {
		return c.config.Local()
	}
	b := c.last.Load()
	return b.local.Add(b.timestampOffset + time.Since(b.at))
}

// FromLocal returns what Now would have returned at a moment that was read from time.Now.
func (c *Clock) FromLocal(moment time.Time) time.Time { return c.Now().Add(-time.Since(moment)) }

// LowerBound returns a time of day that the clocks of a majority of the nodes have reached. It is false while too few nodes
// have answered.
func (c *Clock) LowerBound() (time.Time, bool) {
	if c.isAlone() {
		return c.config.Local(), true
	}
	b := c.last.Load()
	return b.local.Add(b.lowerBoundOffset + time.Since(b.at)), b.hasMajority
}

// IsAgreed reports whether a majority's clocks have confirmed Now. Until then it is the later of the
// disputed times, and may be far ahead.
func (c *Clock) IsAgreed() bool { return c.isAlone() || c.last.Load().isAgreed() }

// Skew returns by how much this node's own clock is ahead of the cluster's.
func (c *Clock) Skew() time.Duration {
	if c.isAlone() {
		return 0
	}
	return c.config.Local().Sub(c.Now())
}

// AwaitSync waits for the first comparison, but not for long.
func (c *Clock) AwaitSync() {
	if c.isAlone() || c.last.Load().hasMajority {
		return
	}
	timer := time.NewTimer(firstSyncTimeout)
	defer timer.Stop()
	select {
	case <-c.synced:
	case <-timer.C:
	case <-c.ctx.Done():
	}
}

func (c *Clock) run() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	var last time.Time
	for {
		select {
		case <-timer.C:
		case <-c.ctx.Done():
			return
		}
		if c.isAlone() {
			timer.Reset(stepInterval)
			continue
		}
		if b := c.last.Load(); !b.hasMajority || time.Since(last) >= syncInterval || c.localClockStepped(b) {
			last = time.Now()
			c.synchronize()
		}
		if c.last.Load().hasMajority {
			timer.Reset(stepInterval)
		} else {
			timer.Reset(retryBackoff)
		}
	}
}

// localClockStepped reports whether this node's clock was set since the last comparison: it moved unlike the monotonic one.
func (c *Clock) localClockStepped(b *sample) bool {
	// Round(0) strips the monotonic reading, which Sub would use instead of the wall clock.
	return (c.config.Local().Round(0).Sub(b.local) - time.Since(b.at)).Abs() > measurementError
}

// synchronize asks all nodes for their clocks and goes by what a majority says.
func (c *Clock) synchronize() {
	ctx, cancel := context.WithTimeout(c.ctx, callTimeout)
	defer cancel()
	before := c.last.Load()
	nodes := c.config.Nodes()
	responses := make(chan peerClock, len(nodes))
	for _, node := range nodes {
		if node != c.config.Node {
			c.running.Go(func() { responses <- c.queryPeer(ctx, node) }) // ends with ctx
		}
	}
	next := &sample{at: time.Now(), local: c.config.Local()}
	offsets := []time.Duration{0}
	agreed := false
	for range len(nodes) - 1 {
		if a := <-responses; a.ok {
			offsets = append(offsets, a.offset)
		}
		if agreed = next.applyMajority(offsets, len(nodes)); agreed && !before.hasMajority {
			break // whoever begins to lead waits for it
		}
	}
	c.logNoMajority(next.hasMajority && !agreed)
	if !next.hasMajority || !agreed && before.hasMajority {
		next = before // too few have answered to tell who is right: the last answer still is
	}
	c.last.Store(next)
	if next.hasMajority && !before.hasMajority {
		close(c.synced)
	}
	c.logSkew(before, next, offsets)
}

// applyMajority takes the known clocks of that many nodes, as offsets from this node's. It reports whether a majority agrees.
func (s *sample) applyMajority(offsets []time.Duration, nodes int) bool {
	majority := nodes/2 + 1
	if len(offsets) < majority {
		return false
	}
	slices.Sort(offsets)
	// A majority's clocks are at this time or later, and at that time or earlier. When all nodes have answered
	// and one of them is wrong, the right ones are on both sides of these, or are them.
	s.lowerBoundOffset, s.timestampOffset, s.hasMajority = offsets[len(offsets)-majority], offsets[majority-1], true
	if s.lowerBoundOffset.Abs() < measurementError {
		s.lowerBoundOffset = 0
	}
	if s.timestampOffset.Abs() < measurementError {
		s.timestampOffset = 0
	}
	return s.isAgreed()
}

func (s *sample) isAgreed() bool {
	return s.hasMajority && (s.timestampOffset-s.lowerBoundOffset).Abs() <= maxSkew
}

// logNoMajority tells an operator when clocks begin to differ and no majority agrees.
func (c *Clock) logNoMajority(disputed bool) {
	if disputed && !c.noMajority {
		c.config.Logger.Warn("node clocks differ and no majority agrees: only records that are old by every clock are deleted; check time synchronization")
	}
	c.noMajority = disputed
}

// logSkew tells an operator when this node's clock begins or ceases to be wrong.
func (c *Clock) logSkew(before, after *sample, offsets []time.Duration) {
	was, is := before.timestampOffset.Abs() > maxSkew, after.timestampOffset.Abs() > maxSkew
	if after == before || before.hasMajority && was == is {
		return
	}
	if is {
		c.config.Logger.Warn("this node's clock is wrong, by those of the other nodes, which it goes by instead: check its time synchronization",
			"ahead", -after.timestampOffset.Round(time.Millisecond), "nodes", len(offsets))
	} else if was {
		c.config.Logger.Info("this node's clock agrees with those of the other nodes again")
	}
}

// A peerClock is another node's clock.
type peerClock struct {
	offset time.Duration // from this node's
	ok     bool
}

func (c *Clock) queryPeer(ctx context.Context, node int32) peerClock {
	start, own := time.Now(), c.config.Local()
	b, err := c.config.Transport.Call(ctx, node, kinds.CallClock, nil)
	if err != nil || ctx.Err() != nil || len(b) != 8 {
		return peerClock{}
	}
	remote := time.Unix(0, int64(binary.LittleEndian.Uint64(b)))
	return peerClock{offset: remote.Sub(own.Add(time.Since(start) / 2)), ok: true}
}

// handleClock responds with this node's own clock, as a u64 of nanoseconds since 1970.
func (c *Clock) handleClock(_ context.Context, _ int32, request []byte) ([]byte, error) {
	if len(request) > 0 {
		return nil, fmt.Errorf("clock request of %d bytes: %w", len(request), record.ErrCorrupt)
	}
	return binary.LittleEndian.AppendUint64(nil, uint64(c.config.Local().UnixNano())), nil
}
