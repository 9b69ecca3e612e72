package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/delivery"
)

// maxRedriveBytes bounds the letters that one Redrive holds in memory.
const maxRedriveBytes = 4 << 20

// maxRedriveSearch bounds how long one Redrive looks for letters behind postponed ones.
const maxRedriveSearch = 5 * time.Second

// Redriven counts the dead letters of one Redrive.
type Redriven struct {
	Returned  int // their records will be delivered again
	Skipped   int // they belong to another queue, or repeat an earlier letter
	Lost      int // the queue no longer has the record, and no copy can replace it
	Postponed int // they cannot return now; the next redrive takes them

	Problem string // why letters are postponed, unless the queue only lacks room for them
}

// A letter is a dead letter on its way back.
type letter struct {
	*Message

	source  *broker.Partition // nil if the queue lacks the topic
	offset  record.Offset
	revival delivery.Revival
	ack     *Acknowledgement
}

// Redrive returns up to limit dead letters to their queue. The queue consumes its own dead-letter
// topic for that, so each letter goes back once, and the topic keeps it.
//
// A record is delivered again from its place in the original topic. Producing a copy would deliver
// it to all other consumers of that topic as well, so that is done only if retention has removed it.
func (s *Service) Redrive(ctx context.Context, g *meta.Group, limit int) (result Redriven, err error) {
	topic, err := s.openLetters(ctx, g)
	var acks []Acknowledgement
	// Postponed letters stay locked until the end, so that they do not hold up the later ones.
	for begin := time.Now(); err == nil && result.Postponed == len(acks) && time.Since(begin) < maxRedriveSearch; {
		var messages []Message
		if messages, err = s.receive(ctx, &Receive{Group: g.Name, Topic: topic, Limit: limit, Bytes: maxRedriveBytes}); len(messages) == 0 {
			break
		}
		acks = append(acks, make([]Acknowledgement, len(messages))...)
		err = s.returnLetters(ctx, g, messages, acks[len(acks)-len(messages):], &result)
	}
	err = cmp.Or(err, s.acknowledgeAll(context.WithoutCancel(ctx), g.Name, acks))
	for i := range acks {
		err = cmp.Or(err, acks[i].Err)
	}
	return result, err
}

// RedriveOne is Redrive for the letter at an offset of the dead-letter topic.
func (s *Service) RedriveOne(ctx context.Context, g *meta.Group, partition int32, offset record.Offset) (result Redriven, err error) {
	topic, err := s.openLetters(ctx, g)
	if err != nil {
		return result, err
	}
	l := &listing{from: offset}
	if l.partition, err = s.broker.PartitionOf(topic, partition); err != nil {
		return result, ErrNotWaiting
	}
	if err := s.list(ctx, g.Name, 1, l); err != nil || len(l.found) == 0 || l.found[0].First != offset {
		return result, cmp.Or(err, ErrNotWaiting)
	}
	if l.found[0].Stage == delivery.StageInFlight {
		return Redriven{Postponed: 1, Problem: "another redrive has the letter; try again in a minute"}, nil
	}
	e, err := s.readOne(ctx, l.partition, offset)
	if e == nil {
		return result, cmp.Or(err, ErrNotWaiting)
	}
	messages := []Message{{Event: *e, Receipt: Receipt{Partition: l.partition.ID(), Offset: offset}}}
	if err := s.returnLetters(ctx, g, messages, make([]Acknowledgement, 1), &result); err != nil || result.Postponed > 0 {
		return result, err
	}
	// The letter is settled last, so that a failure repeats it rather than losing it.
	if err = s.Cancel(ctx, g.Name, l.partition, offset); errors.Is(err, ErrNotWaiting) || errors.Is(err, ErrInFlight) {
		err = nil // Another redrive has taken it meanwhile.
	}
	return result, err
}

// openLetters returns a queue's dead-letter topic, after giving the queue a position in it.
func (s *Service) openLetters(ctx context.Context, g *meta.Group) (*meta.Topic, error) {
	topic := s.broker.View().TopicByName(g.Options.DeadLetterTopic)
	if topic == nil {
		return nil, fmt.Errorf("queue %q has no dead-letter topic; create one and name it in %s: %w", g.Name, meta.KeyDeadLetterTopic, apierr.ErrInvalidRequest)
	}
	if subscription := g.Subscription(topic.ID); subscription != nil && subscription.Redrive {
		return topic, nil
	}
	return topic, s.alter(ctx, &meta.AlterQueue{Name: g.Name, Start: []meta.QueueStart{{Topic: topic.ID, Redrive: true}}})
}

// returnLetters returns the records of letters to their queue, and fills in an acknowledgement for each.
func (s *Service) returnLetters(ctx context.Context, g *meta.Group, messages []Message, acks []Acknowledgement, result *Redriven) error {
	letters := s.readLetters(g, messages, acks, result)
	err := s.revive(ctx, g.Name, letters)
	for _, l := range letters {
		if err == nil && l.revival == delivery.Gone && l.hasCopy() {
			err = s.produceCopy(ctx, l, result)
		}
		if l.revival == delivery.Loading {
			result.Problem = "the records have not arrived from the tier; check the cluster's health, and redrive again"
		}
		switch {
		case l.revival == delivery.Revived:
			result.Returned++
		case l.revival == delivery.Gone && err == nil:
			result.Lost++
		default:
			l.ack.Outcome = delivery.Unsent
			result.Postponed++
		}
	}
	return err
}

func (l *letter) hasCopy() bool {
	return l.Key != nil || l.Value != nil || len(withoutLetterHeaders(l.Headers)) > 0
}

// readLetters returns the letters that belong to a queue, and prepares to accept all messages.
func (s *Service) readLetters(g *meta.Group, messages []Message, acks []Acknowledgement, result *Redriven) (letters []*letter) {
	seen := map[Receipt]bool{}
	for i := range messages {
		m := &messages[i]
		acks[i] = Acknowledgement{Receipt: m.Receipt, Outcome: delivery.Accept}
		subject, ok := delivery.SubjectOf(&record.Record{Headers: m.Headers})
		if !ok || subject.Queue != g.Name {
			result.Skipped++
			continue
		}
		l := &letter{Message: m, offset: subject.Offset, revival: delivery.Postponed, ack: &acks[i]}
		topic := s.broker.View().TopicByName(subject.Topic)
		if topic == nil && !l.hasCopy() {
			result.Lost++
			continue
		}
		if topic != nil && g.Consumes(topic.ID) { // A topic that was created again may have fewer partitions.
			l.source, _ = s.broker.PartitionOf(topic, int32(int(subject.Partition)%len(topic.Partitions))) // It fails if the topic has just been deleted.
		}
		if l.source == nil {
			result.Problem = fmt.Sprintf("the queue does not consume topic %.249q; add the topic to it, and redrive again", subject.Topic)
		} else if m.Timestamp < topic.Created.UnixMilli() && (l.hasCopy() || !topic.HasCopied(subject.Partition, l.offset)) || int(subject.Partition) >= len(topic.Partitions) {
			l.revival = delivery.Gone // The offset is one of a deleted topic with the same name.
		} else if place := (Receipt{Partition: l.source.ID(), Offset: l.offset}); seen[place] {
			result.Skipped++
			continue
		} else {
			seen[place] = true
		}
		letters = append(letters, l)
	}
	return letters
}

// revive asks the leaders to deliver the records of letters again.
//
//	item:   queue, offset
//	result: delivery.Revival
func (s *Service) revive(ctx context.Context, name string, letters []*letter) error {
	var items []*letter
	for _, l := range letters {
		if l.source != nil && l.revival != delivery.Gone {
			items = append(items, l)
		}
	}
	for attempt, begin := 1, time.Now(); ; attempt++ {
		err := s.reviveOnce(ctx, name, items)
		items = slices.DeleteFunc(items, func(l *letter) bool { return l.revival != delivery.Loading })
		if err != nil || len(items) == 0 || time.Since(begin) >= maxRedriveSearch || sleep.For(ctx, rpc.LoadingBackoff(attempt)) != nil {
			return err
		}
	}
}

func (s *Service) reviveOnce(ctx context.Context, name string, items []*letter) error {
	return callEach(ctx, s, kinds.CallQueueRevive, items,
		func(l *letter) *broker.Partition { return l.source },
		func(w *rpc.Writer, l *letter) {
			writeText(w, name)
			w.Int(int64(l.offset))
		},
		func(r *rpc.Reader, l *letter) {
			if revival := delivery.Revival(r.Int()); !r.Invalid {
				l.revival = revival
			}
		})
}

func (s *Service) handleRevive(ctx context.Context, l *leadership, r *rpc.Reader, w *rpc.Writer) error {
	return s.changeEach(ctx, l, r, func(a *active, log delivery.Log, offset record.Offset) error {
		revival, err := a.state.Revive(log, offset)
		// An error would hide that the earlier items have returned, and they would return twice.
		if errors.Is(err, apierr.ErrStorage) && a.partition.Topic().Options.Tiered {
			revival, err = delivery.Loading, nil
		}
		w.Int(int64(revival))
		return err
	})
}

// produceCopy appends the copy in a letter to the original partition. If the topic rejects it, the
// letter stays for a later redrive.
func (s *Service) produceCopy(ctx context.Context, l *letter, result *Redriven) (err error) {
	if topic := l.source.Topic(); !isRemovable(topic) {
		l.revival = delivery.Postponed
		result.Problem = fmt.Sprintf("topic %s no longer has a letter's record, and takes no copy because it is compacted or an event store; handle the letter yourself, and cancel it", topic.Name)
		return nil
	}
	if isLarge(&l.Event) {
		err = s.appendLarge(ctx, l.source, l.Receipt.Partition, l.Offset, nil)
	} else {
		err = s.appendCopy(ctx, l.source, &l.Event, nil)
	}
	switch {
	case err == nil:
		l.revival = delivery.Revived
	case isBadRecord(err):
		l.revival = delivery.Postponed
		result.Problem = fmt.Sprintf("topic %s rejects a letter's copy (%v); change its configs, and redrive again", l.source.Topic().Name, err)
	default:
		return err
	}
	return nil
}

// isRemovable reports whether a missing record can only have been removed by retention. A copy would
// bring back an erased event, or replace the newer value of a compacted key.
func isRemovable(topic *meta.Topic) bool {
	return !topic.Options.EventStore && !topic.Options.Compact && !meta.IsInternal(topic.Name)
}
