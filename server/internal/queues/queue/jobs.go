package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/delivery"
)

// The errors of operations on a single record.
var (
	ErrNotWaiting = errors.New("no message waits there: it is finished, cancelled or redriven, or does not exist")
	ErrInFlight   = errors.New("a worker has the message; try again when its lock has ended")
)

// A Job is an unsettled record, or a dead letter that has not been redriven.
type Job struct {
	*subscription.Event

	Stage    delivery.Stage
	Failures int32
	Due      int64  // ms since 1970; 0 unless it is in the future
	Error    []byte // of a dead letter
}

// stageDead is the stage of a dead letter.
const stageDead delivery.Stage = "dead"

// A listing asks for the unsettled ranges of one partition.
type listing struct {
	partition *broker.Partition
	from      record.Offset
	found     []delivery.Unsettled
}

// List calls visit for up to limit jobs in one of a queue's topics or in its dead-letter topic, without
// locking them. It begins at an offset of a partition, and goes on with the later partitions. A job is
// valid only during its visit.
func (s *Service) List(ctx context.Context, name string, first *broker.Partition, from record.Offset, limit int, visit func(Job)) error {
	g, err := s.findWithLetters(name, first.Topic())
	if err != nil {
		return err
	}
	partitions, err := s.partitionsOf(first.Topic())
	if err != nil {
		return err
	}
	items := []*listing{{partition: first, from: from}}
	for _, p := range partitions[first.Number()+1:] {
		items = append(items, &listing{partition: p})
	}
	// The first round finds the partitions that have any, with one call for each shard.
	err = s.list(ctx, name, 1, items...)
	for _, l := range items {
		for err == nil && limit > 0 && len(l.found) > 0 {
			err = s.readJobs(ctx, g, l, func(job Job) bool {
				visit(job)
				limit--
				return limit > 0
			})
			if l.from = l.found[len(l.found)-1].Last + 1; err == nil && limit > 0 {
				err = s.list(ctx, name, limit, l)
			}
		}
	}
	return err
}

// findWithLetters is FindWith, but also takes the queue's dead-letter topic.
func (s *Service) findWithLetters(name string, topic *meta.Topic) (*meta.Group, error) {
	if g, err := s.Find(name); err != nil || g.Options.DeadLetterTopic == topic.Name {
		return g, err
	}
	return s.FindWith(name, topic)
}

func (s *Service) readJobs(ctx context.Context, g *meta.Group, l *listing, visit func(Job) bool) error {
	ranges, now := make([]delivery.Range, len(l.found)), s.now().Date
	for i := range ranges {
		ranges[i] = l.found[i].Range
	}
	rest, areLetters := l.found, !g.Consumes(l.partition.Topic().ID)
	var failure error
	err := s.readRanges(ctx, l.partition, ranges, func(e *subscription.Event, failures int32) bool {
		rest = rest[slices.IndexFunc(rest, func(u delivery.Unsettled) bool { return u.Last >= e.Offset }):]
		job := Job{e, rest[0].Stage, failures, rest[0].Due, nil}
		if e.Transactional && g.Options.ReadCommitted && !areLetters && job.Stage == delivery.StageReady && failures == 0 {
			var outcome string
			if outcome, failure = l.partition.TransactionOutcome(e.Producer, e.Offset); outcome != "committed" || failure != nil {
				return failure == nil
			}
		}
		if letter := (record.Record{Headers: e.Headers}); areLetters {
			text, _ := letter.Header(delivery.HeaderDeliveries)
			count, _ := strconv.ParseInt(string(text), 10, 32) // Any producer may have written the record.
			job.Stage, job.Failures = stageDead, int32(count)
			job.Error, _ = letter.Header(delivery.HeaderMessage)
		} else if eventType, _ := letter.Header("ce_type"); job.Stage == delivery.StageReady && failures == 0 && !g.Options.Delivers(eventType) {
			return true
		} else if g.Options.Delays && job.Due == 0 { // The leader has not read the headers beyond its cursor.
			job.Due = dueTime(e)
		}
		if job.Due <= now {
			job.Due = 0
		} else if job.Stage == delivery.StageReady {
			job.Stage = delivery.StageDelayed
		}
		return visit(job)
	})
	return cmp.Or(err, failure)
}

// dueTime returns the time in a record's header, or 0. A malformed header delays nothing.
func dueTime(e *subscription.Event) int64 {
	due, _ := delivery.DeliverAt(&record.Record{Headers: e.Headers})
	return due
}

// list fills in listings.
//
//	item:   queue, first offset, most ranges
//	result: list of (first, last, failed deliveries, due time, stage)
func (s *Service) list(ctx context.Context, name string, most int, items ...*listing) error {
	return callEach(ctx, s, kinds.CallQueueList, items,
		func(l *listing) *broker.Partition { return l.partition },
		func(w *rpc.Writer, l *listing) {
			writeText(w, name)
			writeNumbers(w, int64(l.from), int64(most))
		},
		func(r *rpc.Reader, l *listing) {
			l.found = make([]delivery.Unsettled, r.Count())
			for i := range l.found {
				u := &l.found[i]
				u.First, u.Last, u.Deliveries, u.Due, u.Stage = record.Offset(r.Int()), record.Offset(r.Int()), int32(r.Int()), r.Int(), delivery.Stage(readText(r))
			}
		})
}

func (s *Service) handleList(ctx context.Context, _ *leadership, r *rpc.Reader, w *rpc.Writer) error {
	return s.handleEach(r, func(p *broker.Partition) error {
		var list []delivery.Unsettled
		name, from, most := readText(r), record.Offset(r.Int()), int(r.Int())
		_, err := s.use(ctx, name, p, func(a *active) error {
			list = a.state.List(from, a.end, most)
			return nil
		})
		if errors.Is(err, errNotSubscribed) { // It is a dead-letter topic before the first redrive.
			start, noStart := p.LogStart()
			end, noEnd := p.HighWatermark()
			list, err = new(delivery.State).List(max(from, start), end, most), cmp.Or(noStart, noEnd)
		}
		w.Int(int64(len(list)))
		for _, u := range list {
			writeNumbers(w, int64(u.First), int64(u.Last), int64(u.Deliveries), u.Due)
			writeText(w, string(u.Stage))
		}
		return err
	})
}

// Cancel settles a record that waits in a queue, or a dead letter that waits for a redrive.
//
//	item:   queue, offset
//	result: delivery.Cancellation
func (s *Service) Cancel(ctx context.Context, name string, p *broker.Partition, offset record.Offset) error {
	g, err := s.findWithLetters(name, p.Topic())
	if err == nil && !g.Consumes(p.Topic().ID) {
		_, err = s.openLetters(ctx, g)
	}
	if err != nil {
		return err
	}
	var result delivery.Cancellation
	err = callEach(ctx, s, kinds.CallQueueCancel, []*broker.Partition{p},
		func(p *broker.Partition) *broker.Partition { return p },
		func(w *rpc.Writer, _ *broker.Partition) {
			writeText(w, name)
			w.Int(int64(offset))
		},
		func(r *rpc.Reader, _ *broker.Partition) { result = delivery.Cancellation(r.Int()) })
	switch {
	case err != nil || result == delivery.Cancelled:
		return err
	case result == delivery.InFlight:
		return ErrInFlight
	case result == delivery.TooManyCancelled:
		return fmt.Errorf("the partition has %d cancelled messages that no worker has reached; start a worker, or reset the queue: %w", delivery.MaxPending, apierr.ErrPolicyViolation)
	}
	return ErrNotWaiting
}

func (s *Service) handleCancel(ctx context.Context, l *leadership, r *rpc.Reader, w *rpc.Writer) error {
	return s.changeEach(ctx, l, r, func(a *active, log delivery.Log, offset record.Offset) error {
		result, err := a.state.Cancel(log, offset)
		w.Int(int64(result))
		return err
	})
}

// changeEach calls change for items that are a queue and an offset, and waits until the results are committed.
func (s *Service) changeEach(ctx context.Context, l *leadership, r *rpc.Reader, change func(*active, delivery.Log, record.Offset) error) error {
	log := reader{ctx: ctx, broker: s.broker}
	defer log.release()
	commits := map[*commit]bool{}
	err := s.handleEach(r, func(p *broker.Partition) error {
		id, offset := delivery.ID{Partition: p.ID(), Group: readText(r)}, record.Offset(r.Int())
		last, err := s.useIn(l, id, func(a *active) error {
			if log.active != a {
				log.begin(a, 1)
			}
			return change(a, &log, offset)
		})
		commits[last] = true
		return err
	})
	for c := range commits {
		err = errors.Join(err, c.wait(ctx))
	}
	if err != nil {
		return err
	}
	return l.shard.VerifyLeadership(ctx, l.generation) // Some results need no command.
}
