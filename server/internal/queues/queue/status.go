package queue

import (
	"context"
	"errors"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/delivery"
)

// A Status describes a queue in one partition, or in several together.
type Status struct {
	delivery.Status

	OldestTime int64  // since when the oldest unsettled record has been due; 0 if there is none
	Unexamined int64  // offsets that may have delayed records which Delayed does not count
	Problem    string // why dead letters cannot be stored
}

// OldestAge returns for how many milliseconds the oldest unsettled record has been due, or 0 if there is none.
func (s *Status) OldestAge(nowMillis int64) int64 {
	if s.OldestTime == 0 {
		return 0
	}
	return max(0, nowMillis-s.OldestTime)
}

// Add adds another partition.
func (s *Status) Add(other *Status) {
	for i, number := range s.numbers() {
		*number += *other.numbers()[i]
	}
	if other.OldestTime != 0 && (s.OldestTime == 0 || other.OldestTime < s.OldestTime) {
		s.OldestTime = other.OldestTime
	}
	if other.Problem != "" {
		s.Problem = other.Problem
	}
}

// numbers returns the fields that add up, in the order in which nodes exchange them.
func (s *Status) numbers() []*int64 {
	return []*int64{&s.Backlog, &s.Locked, &s.Delayed, &s.Dead, &s.Accepted, &s.Retried, &s.Failed, &s.Expired, &s.Removed, &s.Cancelled, &s.Skipped, &s.Unexamined}
}

// A PartitionStatus is the status of a queue in one partition.
type PartitionStatus struct {
	Status

	Partition *broker.Partition
	queue     string
}

// A Description is the state of a queue.
type Description struct {
	*meta.Group

	Partitions []*PartitionStatus // sorted by topic and number
	// DeadLetters is how many records of the dead-letter topic no redrive has looked at.
	DeadLetters int64

	redrives []*PartitionStatus
}

// Describe asks the leaders of all partitions about queues.
//
//	item:   queue
//	result: Status.numbers, oldest offset, its time, problem
func (s *Service) Describe(ctx context.Context, queues ...*meta.Group) ([]Description, error) {
	view, descriptions := s.broker.View(), make([]Description, len(queues))
	var items []*PartitionStatus
	add := func(list *[]*PartitionStatus, g *meta.Group, topic *meta.Topic) error {
		partitions, err := s.partitionsOf(topic)
		for _, p := range partitions {
			item := &PartitionStatus{Partition: p, queue: g.Name}
			*list, items = append(*list, item), append(items, item)
		}
		return err
	}
	var err error
	for i, g := range queues {
		d := &descriptions[i]
		d.Group = g
		for _, topic := range view.TopicsOf(g) {
			err = errors.Join(err, add(&d.Partitions, g, topic))
		}
		if topic := view.TopicByName(g.Options.DeadLetterTopic); topic != nil {
			err = errors.Join(err, add(&d.redrives, g, topic))
		}
	}
	if err != nil {
		return nil, err
	}
	err = callEach(ctx, s, kinds.CallQueueCensus, items,
		func(p *PartitionStatus) *broker.Partition { return p.Partition },
		func(w *rpc.Writer, p *PartitionStatus) { writeText(w, p.queue) },
		func(r *rpc.Reader, p *PartitionStatus) {
			for _, number := range p.numbers() {
				*number = r.Int()
			}
			p.Oldest, p.OldestTime, p.Problem = record.Offset(r.Int()), r.Int(), readText(r)
		})
	for i := range descriptions {
		for _, p := range descriptions[i].redrives {
			descriptions[i].DeadLetters += p.Backlog
		}
	}
	return descriptions, err
}

func (s *Service) handleStatus(ctx context.Context, _ *leadership, r *rpc.Reader, w *rpc.Writer) error {
	return s.handleEach(r, func(p *broker.Partition) error {
		var status Status
		_, err := s.use(ctx, readText(r), p, func(a *active) error {
			if status.Status = a.state.Status(a.end); status.Backlog > 0 {
				status.OldestTime = a.oldestTime(ctx, s.now().Date)
			}
			delayed, unexamined := a.countDelayed(ctx, s.now().Date)
			status.Delayed, status.Unexamined, status.Problem = status.Delayed+delayed, unexamined, a.problem
			return nil
		})
		if errors.Is(err, errNotSubscribed) { // It is a dead-letter topic before the first redrive.
			if status.Oldest, err = p.LogStart(); err == nil {
				var end record.Offset
				end, err = p.HighWatermark()
				status.Backlog = int64(end - status.Oldest)
			}
		}
		for _, number := range status.numbers() {
			w.Int(*number)
		}
		writeNumbers(w, int64(status.Oldest), status.OldestTime)
		writeText(w, status.Problem)
		return err
	})
}
