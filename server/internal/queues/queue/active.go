package queue

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/delivery"
)

// maxShardPending is how many pending records a shard may have before its queues stop reading ahead.
const maxShardPending = 1_000_000

// errNotSubscribed makes a Kafka client retry until its heartbeat has subscribed the queue.
var errNotSubscribed = fmt.Errorf("the queue does not consume this topic: %w", apierr.ErrUnknownTopicOrPartition)

// An active is the delivery state of a queue in a partition that this node leads.
type active struct {
	id         delivery.ID
	leadership *leadership
	timer      *time.Timer // ends the locks that time out

	// turn guards the other fields. It is a channel, because its holder may wait for the disk, and a
	// goroutine that waits for a mutex would stop the virtual time of tests.
	turn      chan struct{}
	state     *delivery.State // nil until it is loaded
	retired   bool            // it has left its leadership
	partition *broker.Partition
	options   *meta.GroupOptions // nil if the last turn has found no subscription
	end       record.Offset      // of the partition, when the turn began
	last      *commit            // nil before the first
	timerAt   int64              // the uptime that the timer is set to; 0 if it is not
	pending   int                // its part of leadership.pending

	recordBytes int    // a recent average, to size reads
	burying     bool   // a goroutine stores its dead letters
	problem     string // why that fails
	oldest      ageSearch
	ahead       delayCount
}

// A commit is a proposed command. It implies all earlier commands of its leadership.
type commit struct {
	leadership *leadership
	number     uint64
	done       chan struct{}
	err        error // valid after done
}

// wait returns the outcome. A nil commit has succeeded.
func (c *commit) wait(ctx context.Context) error {
	if c == nil {
		return nil
	}
	select {
	case <-c.done:
		return c.err
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", apierr.ErrTimedOut, ctx.Err())
	}
}

// take waits for the turn on a state, and loads it. The caller must call yield unless there is an error.
func (s *Service) take(l *leadership, id delivery.ID) (*active, error) {
	for {
		a := s.activate(l, id)
		a.turn <- struct{}{}
		var err error
		if a.state == nil {
			a.state, err = delivery.Load(id, l.shard.Rows)
		}
		if err == nil && !a.retired {
			return a, nil
		}
		if a.yield(); err != nil {
			return nil, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
	}
}

func (a *active) yield() { <-a.turn }

func (s *Service) activate(l *leadership, id delivery.ID) *active {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.states[id]
	if a == nil {
		a = &active{id: id, leadership: l, turn: make(chan struct{}, 1), recordBytes: 1 << 10}
		a.timer = time.AfterFunc(math.MaxInt64, func() { s.spawn(func() { s.refresh(l, id) }) })
		a.timer.Stop()
		l.states[id] = a
	}
	return a
}

// use calls work with the up-to-date state of a queue in a partition, and proposes what has changed.
// It returns the commit on which the state depends afterwards.
func (s *Service) use(ctx context.Context, group string, p *broker.Partition, work func(*active) error) (*commit, error) {
	l, err := s.lead(ctx, p.Shard())
	if err != nil {
		return nil, err
	}
	if s.broker.View().Group(group).Subscription(p.Topic().ID) == nil {
		return nil, errNotSubscribed
	}
	return s.useIn(l, delivery.ID{Partition: p.ID(), Group: group}, work)
}

func (s *Service) useIn(l *leadership, id delivery.ID, work func(*active) error) (*commit, error) {
	if l.isOver() {
		return nil, apierr.ErrNotLeader
	}
	a, err := s.take(l, id)
	if err != nil {
		return nil, err
	}
	defer a.yield()
	if err = s.advance(a); err == nil {
		err = work(a)
	}
	s.flush(a)
	return a.last, err
}

// refresh does what is due in a state that no worker may be asking for.
func (s *Service) refresh(l *leadership, id delivery.ID) {
	_, _ = s.useIn(l, id, func(*active) error { return nil }) // The next request meets the same error.
}

// redriveOptions are those of a queue's position in its own dead-letter topic.
var redriveOptions = meta.GroupOptions{LockDuration: time.Minute, MaxLocks: delivery.MaxPending, DeliveryLimit: math.MaxInt32, ReadCommitted: true}

// subscriptionOf returns where a queue starts in a partition, and with which options it reads it.
// The start is zero if it does not.
func subscriptionOf(view *meta.View, id delivery.ID) (meta.Start, *meta.GroupOptions) {
	g := view.Group(id.Group)
	topic, number := view.Partition(id.Partition)
	if topic == nil {
		return meta.Start{}, nil
	}
	switch subscription := g.Subscription(topic.ID); {
	case subscription == nil:
		return meta.Start{}, nil
	case subscription.Redrive:
		return subscription.Start(number), &redriveOptions
	default:
		return subscription.Start(number), &g.Options
	}
}

// isKept reports whether a state belongs to a deleted queue that may be declared again.
func isKept(view *meta.View, id delivery.ID, epoch uint64) bool {
	topic, number := view.Partition(id.Partition)
	if topic == nil {
		return false
	}
	former := view.Group(id.Group).FormerSubscription(topic.ID)
	return former != nil && former.Start(number).Epoch == epoch
}

// advance brings a state up to date. It reads the metadata and the partition's end during the turn,
// so that neither ever goes back for this state.
func (s *Service) advance(a *active) (err error) {
	var start meta.Start
	view := s.broker.View()
	if start, a.options = subscriptionOf(view, a.id); start.Epoch != a.state.Epoch() && !isKept(view, a.id, a.state.Epoch()) {
		a.state.Reset(start)
	}
	if start.Epoch == 0 {
		return errNotSubscribed
	}
	if a.partition, err = s.broker.PartitionByNumber(a.id.Partition); err != nil {
		return err
	}
	first, err := a.partition.LogStart()
	if err == nil {
		a.end, err = a.partition.HighWatermark()
	}
	if err == nil {
		a.state.Advance(s.now(), a.options, first)
	}
	return err
}

// flush ends the work of a turn. It proposes during the turn, which keeps the commands in order.
func (s *Service) flush(a *active) {
	l := a.leadership
	if command := a.state.Flush(); command != nil {
		c := &commit{leadership: l, number: s.commits.Add(1), done: make(chan struct{})}
		a.last = c
		l.shard.Propose(l.generation, command, func(err error) {
			c.err = err
			close(c.done)
		})
	}
	if pending := a.state.Pending(); pending != a.pending {
		l.pending.Add(int64(pending - a.pending))
		a.pending = pending
	}
	if a.options == nil { // The locks and dead records of a deleted queue wait until it returns.
		return
	}
	now := time.Since(s.started).Milliseconds()
	if expiry := a.state.NextExpiry(); expiry != 0 && (a.timerAt <= now || expiry < a.timerAt) {
		a.timerAt = expiry
		a.timer.Reset(time.Duration(expiry-now) * time.Millisecond)
	}
	if a.state.HasDead() && !a.burying {
		a.burying = true
		s.spawn(func() { s.runBurials(a) })
	}
}
