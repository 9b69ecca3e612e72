package queue

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/delivery"
)

// NewHolder returns an identity for the locks of a worker. It is random, so that no leader takes a
// lock of another leader for its own.
func NewHolder() delivery.Holder { return delivery.Holder(rand.Uint64() | 1) }

// A Fetch acknowledges records and asks for new ones, in partitions that this node leads.
type Fetch struct {
	delivery.Request

	Group      string
	Worker     *Session // of a Kafka worker, for which Fetch sets Holder and Session and may shorten Wait; otherwise nil
	Acks       []Acks
	Partitions []*broker.Partition
	// Wait is how long to wait for records. A fetch with acknowledgements does not wait, so that
	// they are confirmed as soon as they are committed.
	Wait   time.Duration
	Memory broker.FetchMemory // may be nil

	rangesOnly bool // the caller does not need the batches
}

// Acks are acknowledgements in one partition. Fetch fills in the errors.
type Acks struct {
	Partition *broker.Partition
	List      []delivery.Ack
	Rejected  []error // for each of List; nil if there are none
	Err       error   // of all of them; with apierr.ErrTimedOut the outcome is unknown

	commit *commit
}

// Fetched is the result of a Fetch. Release it when the batches are sent.
type Fetched struct {
	Partitions []Delivered // that have records or an error

	retry    time.Duration // after which a delayed record is due; 0 if there is none
	withhold time.Duration // how long to wait, if the session may get no records now; otherwise 0
	loading  bool          // the next records of a partition are on their way from the tier
	reader   reader
}

// Delivered is what a Fetch got from one partition.
type Delivered struct {
	delivery.Delivery

	Partition *broker.Partition
	Err       error

	leadership *leadership
	commit     *commit
	ordered    bool
}

// Release gives back the memory of the batches.
func (f *Fetched) Release() { f.reader.release() }

// Fetch applies the acknowledgements, locks the next records while they are being committed, and
// returns when both are safe to report.
func (s *Service) Fetch(ctx context.Context, f *Fetch) *Fetched {
	result := &Fetched{reader: reader{ctx: ctx, broker: s.broker, memory: f.Memory}}
	since := s.commits.Load()
	if f.Worker != nil {
		f.Holder, f.Session, f.Wait = f.Worker.holder, true, f.Worker.shorten(f.Wait)
	}
	for i := range f.Acks {
		s.acknowledge(ctx, f, &f.Acks[i])
	}
	s.acquireInTurn(ctx, f, result)
	if len(result.Partitions) == 0 && len(f.Acks) == 0 && len(f.Partitions) > 0 && f.Wait > 0 {
		s.await(ctx, f.Partitions, f.Wait, func() (bool, time.Duration) {
			if result.withhold > 0 {
				return true, 0
			}
			since = s.commits.Load()
			if s.acquireInTurn(ctx, f, result); len(result.Partitions) == 0 {
				result.reader.GiveBack()
			}
			return len(result.Partitions) > 0 || result.withhold > 0, result.retry
		})
		if result.withhold > 0 {
			select {
			case <-time.After(min(result.withhold, f.Wait)):
			case <-ctx.Done():
			}
		}
	}
	for i := range f.Acks {
		if acks := &f.Acks[i]; acks.Err == nil {
			acks.Err = acks.commit.wait(ctx)
		}
	}
	s.confirm(ctx, f, result, since)
	return result
}

func (s *Service) acknowledge(ctx context.Context, f *Fetch, acks *Acks) {
	acks.commit, acks.Err = s.use(ctx, f.Group, acks.Partition, func(a *active) error {
		for i, ack := range acks.List {
			if err := a.state.Acknowledge(f.Holder, ack); err != nil {
				if acks.Rejected == nil {
					acks.Rejected = make([]error, len(acks.List))
				}
				acks.Rejected[i] = err
			} else if ack.Outcome == delivery.Accept && f.Worker != nil {
				f.Worker.productive.Store(true)
			}
		}
		return nil
	})
}

// await calls try until it succeeds or the time is over: whenever one of the partitions may have
// new records to deliver, and after the time that try names, unless that is 0.
func (s *Service) await(ctx context.Context, partitions []*broker.Partition, wait time.Duration, try func() (done bool, retry time.Duration)) {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for ctx.Err() == nil {
		changed, stop := s.broker.Watch(partitions)
		done, retry := try()
		if !done {
			// The pause is bounded because the cluster's clock may jump, and because a follower hears
			// of commits promptly only while it keeps asking for that.
			timer := time.NewTimer(min(cmp.Or(retry, retryPause), retryPause))
			select {
			case <-changed:
			case <-timer.C:
			case <-ctx.Done():
			}
			timer.Stop()
		}
		if stop(); done {
			return
		}
	}
}

// acquire locks what is ready. It begins at first, or else at a random partition, so that none is starved.
func (s *Service) acquire(ctx context.Context, f *Fetch, result *Fetched, first *broker.Partition) {
	request, start := f.Request, rand.IntN(max(len(f.Partitions), 1))
	if first != nil {
		start = max(0, slices.IndexFunc(f.Partitions, func(p *broker.Partition) bool { return p.ID() == first.ID() }))
	}
	result.retry, result.loading = 0, false
	result.reader.gate = coldGate{backlogs: &s.cold, group: f.Group, partitions: f.Partitions}
	for i := 0; i < len(f.Partitions) && request.MaxRecords > 0 && ctx.Err() == nil; i++ {
		d := Delivered{Partition: f.Partitions[(start+i)%len(f.Partitions)]}
		d.commit, d.Err = s.use(ctx, f.Group, d.Partition, func(a *active) (err error) {
			if a.partition.Topic().Options.Importing { // A restore says last which of the jobs are finished.
				result.retry = sooner(result.retry, retryPause)
				return nil
			}
			result.reader.begin(a, min(request.MaxBytes, min(request.MaxRecords, a.options.MaxLocks)*a.recordBytes))
			request.Crowded = a.leadership.pending.Load() >= maxShardPending
			d.Delivery, err = a.state.Acquire(&result.reader, &request)
			d.leadership, d.ordered = a.leadership, a.options.KeyOrder
			if d.Records > 0 {
				a.recordBytes = len(d.Batches[0])/max(int(d.Batches[0].RecordCount()), 1) + 1
				return nil // The next fetch meets the error again.
			}
			if due := a.state.NextDue(); due != 0 {
				result.retry = sooner(result.retry, time.Duration(min(due-s.now().Date, retryPause.Milliseconds()))*time.Millisecond)
			}
			return err
		})
		isLoading := errors.Is(d.Err, apierr.ErrLoading)
		if isLoading { // The download wakes the waiting workers.
			d.Err, result.loading = nil, true
		}
		if result.reader.gate.endTurn(&d, isLoading) {
			result.retry = sooner(result.retry, time.Millisecond)
		}
		if d.Records > 0 || d.Err != nil {
			result.Partitions = append(result.Partitions, d)
		}
		if d.Full {
			return
		}
		if d.More && d.Records == 0 {
			i-- // The turn was given up only to let acknowledgements through.
		}
		request.MaxRecords, request.MaxBytes = request.MaxRecords-d.Records, request.MaxBytes-d.Bytes
		request.Continued = request.Continued || d.Records > 0
	}
}

// sooner returns the shorter of two pauses, of which the first may be 0 for none.
func sooner(known, other time.Duration) time.Duration {
	other = max(other, time.Millisecond)
	return min(cmp.Or(known, other), other)
}

// confirm makes sure that this node still led after the fetch began, and withdraws the records
// otherwise. A commit that was proposed after since proves that without a further round trip.
func (s *Service) confirm(ctx context.Context, f *Fetch, result *Fetched, since uint64) {
	proven := map[*leadership]bool{}
	for i := range f.Acks {
		if acks := &f.Acks[i]; acks.Err == nil && acks.commit != nil && acks.commit.number > since {
			proven[acks.commit.leadership] = true
		}
	}
	for i := range result.Partitions {
		d := &result.Partitions[i]
		if d.Records == 0 {
			continue
		}
		if !f.rangesOnly {
			result.reader.excerpt(&d.Delivery)
		}
		if d.ordered { // The previous record of each key must be settled for good.
			d.Err = d.commit.wait(ctx)
		}
		if l := d.leadership; d.Err == nil && !proven[l] {
			d.Err = l.shard.VerifyLeadership(ctx, l.generation)
			proven[l] = d.Err == nil
		}
		if d.Err != nil {
			s.Withdraw(f, d, apierr.ErrNotLeader)
		}
	}
}

// Withdraw replaces records that will not be sent by an error. Their delivery does not count.
func (s *Service) Withdraw(f *Fetch, d *Delivered, reason error) {
	if d.Records > 0 {
		_, _ = s.useIn(d.leadership, delivery.ID{Partition: d.Partition.ID(), Group: f.Group}, func(a *active) error {
			for _, r := range d.Ranges {
				_ = a.state.Acknowledge(f.Holder, delivery.Ack{First: r.First, Last: r.Last, Outcome: delivery.Unsent})
			}
			return nil
		}) // After an error, the locks are gone already.
	}
	d.Delivery, d.Err = delivery.Delivery{}, reason
}
