package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/broker"
	"github.com/stela-db/stela/server/delivery"
	"github.com/stela-db/stela/server/meta"
	"github.com/stela-db/stela/server/rpc"
)

// maxRedriveBytes bounds the letters that one Redrive holds in memory.
const maxRedriveBytes = 4 << 20

// Redriven counts the dead letters of one Redrive.
type Redriven struct {
	Returned  int // their records will be delivered again
	Skipped   int // they belong to another queue, or repeat an earlier letter
	Lost      int // the queue no longer has the record, and no copy can replace it
	Postponed int // the queue has no room for them now; the next redrive takes them
}

// A letter is a dead letter on its way back.
type letter struct {
	*Message

	source  *broker.Partition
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
	name, topic := g.Name, s.broker.View().TopicByName(g.Options.DeadLetterTopic)
	if topic == nil {
		return result, fmt.Errorf("queue %q has no dead-letter topic; create one and name it in %s: %w", name, meta.KeyDeadLetterTopic, broker.ErrInvalidRequest)
	}
	if subscription := g.Subscription(topic.ID); subscription == nil || !subscription.Redrive {
		if err := s.alter(ctx, &meta.AlterQueue{Name: name, Start: []meta.QueueStart{{Topic: topic.ID, Redrive: true}}}); err != nil {
			return result, err
		}
	}
	messages, err := s.receive(ctx, &Receive{Group: name, Topic: topic, Limit: limit, Bytes: maxRedriveBytes})
	if len(messages) == 0 {
		return result, err
	}
	acks := make([]Acknowledgement, len(messages))
	letters := s.readLetters(g, messages, acks, &result)
	err = s.revive(ctx, name, letters)
	for _, l := range letters {
		if err == nil && l.revival == delivery.Gone {
			err = s.produceCopy(ctx, l)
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
	err = cmp.Or(err, s.acknowledgeAll(ctx, name, acks))
	for i := range acks {
		err = cmp.Or(err, acks[i].Err)
	}
	return result, err
}

// readLetters returns the letters that belong to a queue, and prepares to accept all messages.
func (s *Service) readLetters(g *meta.Group, messages []Message, acks []Acknowledgement, result *Redriven) (letters []*letter) {
	seen := map[Receipt]bool{}
	for i := range messages {
		m := &messages[i]
		acks[i] = Acknowledgement{Receipt: m.Receipt, Outcome: delivery.Accept}
		header := func(name string) string {
			value, _ := (&record.Record{Headers: m.Headers}).Header(name)
			return string(value)
		}
		number, badNumber := strconv.ParseInt(header(headerPartition), 10, 32)
		offset, badOffset := strconv.ParseUint(header(headerOffset), 10, 62)
		if header(headerGroup) != g.Name || badNumber != nil || badOffset != nil {
			result.Skipped++
			continue
		}
		l := &letter{Message: m, offset: record.Offset(offset), revival: delivery.Postponed, ack: &acks[i]}
		var err error
		if l.source, err = s.broker.Partition(header(headerTopic), int32(number)); err == nil {
			_, err = s.FindWith(g.Name, l.source.Topic())
		}
		if err != nil { // The queue no longer has the topic.
			result.Lost++
			continue
		}
		if m.Timestamp < l.source.Topic().Created.UnixMilli() {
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
		if l.revival != delivery.Gone {
			items = append(items, l)
		}
	}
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
	log := reader{ctx: ctx, broker: s.broker}
	defer log.release()
	commits := map[*commit]bool{}
	err := s.handleEach(r, func(p *broker.Partition) error {
		id, offset := delivery.ID{Partition: p.ID(), Group: readText(r)}, record.Offset(r.Int())
		last, err := s.useIn(l, id, func(a *active) error {
			if log.active != a {
				log.begin(a, 1)
			}
			revival, err := a.state.Revive(&log, offset)
			w.Int(int64(revival))
			return err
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
	return l.shard.VerifyLeadership(ctx, l.generation) // A record that was pending here needed no command.
}

// produceCopy appends the copy in a letter to the original partition, if there is one.
func (s *Service) produceCopy(ctx context.Context, l *letter) error {
	headers := withoutLetterHeaders(l.Headers)
	if l.Key == nil && l.Value == nil && len(headers) == 0 || !isRemovable(l.source.Topic()) {
		return nil
	}
	builder := record.NewBuilder()
	builder.Add(s.broker.Now().UnixMilli(), l.Key, l.Value, headers)
	_, err := s.broker.Append(ctx, l.source, builder)
	if err == nil {
		l.revival = delivery.Revived
	} else if !isBadRecord(err) { // Otherwise this letter would hold up all later ones.
		return err
	}
	return nil
}

// isRemovable reports whether a missing record can only have been removed by retention. A copy would
// bring back an erased event, or replace the newer value of a compacted key.
func isRemovable(topic *meta.Topic) bool {
	return !topic.Options.EventStore && !topic.Options.Compact && !meta.IsInternal(topic.Name)
}
