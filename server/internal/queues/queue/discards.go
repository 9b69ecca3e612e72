package queue

import (
	"context"
	"time"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/queues/delivery"
)

// backlogTimeout bounds the counting before a change, which must also work while a partition has no leader.
const backlogTimeout = 2 * time.Second

// A Backlog is what some queues had not settled before a change of the metadata. Such a change also
// removes a queue's own counts, so the node that makes it counts what it discards.
type Backlog struct {
	service *Service
	before  *meta.View
	queues  []Description
	err     error // why the counts are incomplete
}

// A Discard is at most how many unsettled records or dead letters in a topic a queue has lost.
type Discard struct {
	Queue, Topic string
	Records      int64
}

// BacklogOfQueue is called before a queue is deleted or reset, or loses topics.
func (s *Service) BacklogOfQueue(ctx context.Context, name string) *Backlog {
	return s.backlogOf(ctx, s.broker.View(), s.broker.View().Group(name))
}

// BacklogOfTopics is called before topics are deleted.
func (s *Service) BacklogOfTopics(ctx context.Context, topics ...record.TopicID) *Backlog {
	view := s.broker.View()
	var deleted []*meta.Topic
	for _, id := range topics {
		if t := view.TopicByID(id); t != nil {
			deleted = append(deleted, t)
		}
	}
	return s.backlogOf(ctx, view, view.QueuesOf(deleted...)...)
}

func (s *Service) backlogOf(ctx context.Context, view *meta.View, queues ...*meta.Group) *Backlog {
	ctx, cancel := context.WithTimeout(ctx, backlogTimeout)
	defer cancel()
	b := &Backlog{service: s, before: view}
	if len(queues) > 0 {
		b.queues, b.err = s.Describe(ctx, queues...)
	}
	return b
}

// Discarded is called once after the change has succeeded. It logs and counts what the queues have
// lost. The result is incomplete if the leader of a partition did not respond.
func (b *Backlog) Discarded() (discards []Discard, complete bool) {
	s := b.service
	view := s.broker.View()
	for i := range b.queues {
		for _, p := range b.queues[i].Partitions {
			id, lost := delivery.ID{Group: p.queue, Partition: p.Partition.ID()}, p.Backlog
			old, _ := subscriptionOf(b.before, id)
			if start, _ := subscriptionOf(view, id); start == old {
				continue
			} else if start.Epoch != 0 { // A reset delivers the records from its offset again.
				lost = min(lost, int64(start.Offset-p.Oldest))
			}
			switch last, topic := len(discards)-1, p.Partition.Topic().Name; {
			case lost <= 0:
			case last >= 0 && discards[last].Queue == p.queue && discards[last].Topic == topic:
				discards[last].Records += lost
			default:
				discards = append(discards, Discard{Queue: p.queue, Topic: topic, Records: lost})
			}
		}
		q := &b.queues[i]
		if letters := b.before.TopicByName(q.Options.DeadLetterTopic); letters != nil && view.TopicByID(letters.ID) == nil && q.DeadLetters > 0 {
			discards = append(discards, Discard{Queue: q.Name, Topic: letters.Name, Records: q.DeadLetters})
		}
	}
	for _, d := range discards {
		s.discarded.Add(d.Records)
		s.config.Logger.Warn("a deletion or a reset has discarded unsettled records", "queue", d.Queue, "topic", d.Topic, "records", d.Records)
	}
	if b.err != nil {
		s.config.Logger.Warn("a deletion or a reset may have discarded unsettled records that could not be counted", "error", b.err)
	}
	return discards, b.err == nil
}
