package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/delivery"
)

const (
	// maxLetters is how many dead letters are stored at once.
	maxLetters = 1000
	// batchOverhead is more than a batch and one record need besides keys, values and headers.
	batchOverhead = 128
)

// A burial is records whose dead letters are to be stored.
type burial struct {
	dead    []delivery.Dead
	epoch   uint64
	source  *broker.Partition
	options *meta.GroupOptions
}

// runBurials stores the dead letters of a state, until none is left or the leadership ends. A record
// is committed as dead, then its letter is stored, and only then is it settled. After a failure
// between the last two steps, the letter is stored a second time.
func (s *Service) runBurials(a *active) {
	var stored burial
	defer s.failing.Delete(a)
	for problem := ""; ; {
		next, err := s.nextBurial(a, stored, problem)
		switch {
		case err == nil && len(next.dead) == 0, errors.Is(err, apierr.ErrNotLeader):
			return
		case errors.Is(err, errNotSubscribed):
			if s.stopBurying(a) {
				return
			}
		case err == nil:
			next.dead, err = s.storeLetters(a.id.Group, next.options, next.source, next.dead)
			stored = next
		}
		if err == nil {
			problem = ""
			s.failing.Delete(a)
			continue
		}
		problem = err.Error()
		s.failing.Store(a, a.id.Group)
		if !s.pause() {
			return
		}
	}
}

// StuckQueues returns the sorted names of the queues whose last attempt to store dead letters has
// failed, in the partitions that this node leads.
func (s *Service) StuckQueues() []string {
	var names []string
	for _, name := range s.failing.Range {
		names = append(names, name.(string))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// nextBurial settles the records whose letters are stored, and returns the next ones once their
// death is committed.
func (s *Service) nextBurial(a *active, stored burial, problem string) (next burial, err error) {
	last, err := s.useIn(a.leadership, a.id, func(current *active) error {
		if current != a { // The queue was deleted and created again.
			return nil
		}
		for _, d := range stored.dead {
			if a.state.Epoch() == stored.epoch {
				a.state.Bury(d.First, d.Last)
			}
		}
		next = burial{a.state.Dead(maxLetters), a.state.Epoch(), a.partition, a.options}
		if a.problem != problem && problem != "" {
			s.config.Logger.Warn("cannot store dead letters; the records wait", "queue", a.id.Group, "error", problem)
		}
		if a.problem, a.burying = problem, len(next.dead) > 0; !a.burying {
			a.problem = ""
		}
		return nil
	})
	if err != nil || len(next.dead) == 0 {
		return next, err
	}
	return next, last.wait(s.ctx)
}

// stopBurying ends the burials of a state, unless it has dead records again.
func (s *Service) stopBurying(a *active) bool {
	a.turn <- struct{}{}
	defer a.yield()
	a.burying, a.problem = a.options != nil && a.state.HasDead(), ""
	return !a.burying
}

// storeLetters stores one batch of dead letters, and returns which records they are for.
func (s *Service) storeLetters(name string, options *meta.GroupOptions, source *broker.Partition, dead []delivery.Dead) ([]delivery.Dead, error) {
	if options.DeadLetterTopic == "" { // An operator has removed the config since.
		return dead, nil
	}
	if err := s.checkSponsor(options, source.Topic()); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(s.ctx, 2*s.broker.Stretch(callTimeout))
	defer cancel()
	target, err := s.deadLetterPartition(ctx, options.DeadLetterTopic, source.Number())
	if err != nil {
		return nil, err
	}
	defer source.Quote()()
	if dead, err = s.withoutErasedReasons(ctx, source, dead); err != nil {
		return nil, err
	}
	limit, copies := target.MaxAppendBytes(), map[record.Offset]subscription.Event{}
	if options.Copies(source.Topic()) {
		if dead, err = s.readCopies(ctx, source, dead, limit, copies); err != nil {
			return nil, err
		}
	}
	if first := dead[0].First; isLarge(new(copies[first])) {
		switch err := s.appendLarge(ctx, target, source.ID(), first, newLetter(name, source, first, dead[0], subscription.Event{}).Headers); {
		case err == nil:
			return before(dead, first+1), nil
		case !isBadRecord(err):
			return nil, err
		}
	}
	// If the topic rejects a copy, the batch is halved until that letter is alone, and goes without it.
	for most := maxLetters; ; {
		builder, included := s.buildLetters(name, source, dead, copies, most, limit)
		_, err := s.broker.Append(ctx, target, builder)
		switch {
		case err == nil:
			return included, nil
		case errors.Is(err, apierr.ErrStorage) && builder.Count() > 1: // A full disk may have room for fewer.
		case !isBadRecord(err) || len(copies) == 0:
			return nil, err
		case builder.Count() == 1:
			clear(copies)
		}
		most = max(builder.Count()/2, 1)
	}
}

// withoutErasedReasons replaces the errors about erased records. A worker may have got the record before
// its erasure, which has then searched the dead letters too early.
func (s *Service) withoutErasedReasons(ctx context.Context, source *broker.Partition, dead []delivery.Dead) (_ []delivery.Dead, failure error) {
	if options := &source.Topic().Options; !options.EventStore && !options.TakesDeadLetters {
		return dead, nil
	}
	var quoting []delivery.Range
	for _, d := range dead {
		if d.Reason != "" {
			quoting = append(quoting, d.Range)
		}
	}
	dead, i := slices.Clone(dead), 0
	err := s.readRanges(ctx, source, quoting, func(e *subscription.Event, _ int32) bool {
		for dead[i].Last < e.Offset {
			i++
		}
		_, redacted := (&record.Record{Headers: e.Headers}).Header("ce_erased")
		var byPosition bool
		if byPosition, failure = source.IsErased(e.Offset); byPosition || redacted && e.Value == nil {
			dead[i].Reason = delivery.ErasedReason
		}
		return failure == nil
	})
	return dead, cmp.Or(err, failure)
}

// isBadRecord reports whether a topic has rejected a batch for its contents.
func isBadRecord(err error) bool {
	return errors.Is(err, apierr.ErrInvalidRecord) || errors.Is(err, apierr.ErrMessageTooLarge)
}

// buildLetters returns a batch of at most so many letters and bytes, and the records that they are for.
func (s *Service) buildLetters(name string, source *broker.Partition, dead []delivery.Dead, copies map[record.Offset]subscription.Event, most, limit int) (*record.Builder, []delivery.Dead) {
	builder, now := newCopyBuilder(), s.broker.Now().UnixMilli()
	for _, d := range dead {
		for offset := d.First; offset <= d.Last; offset++ {
			letter := newLetter(name, source, offset, d, copies[offset])
			if batchOverhead+sizeOf(&letter) > limit { // Redrive needs only the headers.
				letter = newLetter(name, source, offset, d, subscription.Event{})
			}
			if batchOverhead+sizeOf(&letter) > limit { // Even the handler's error is too long.
				letter = newLetter(name, source, offset, delivery.Dead{Range: d.Range, Cause: d.Cause}, subscription.Event{})
			}
			if builder.Count() == most || builder.Count() > 0 && builder.Bytes()+batchOverhead+sizeOf(&letter) > limit {
				return builder, before(dead, offset)
			}
			builder.Add(now, letter.Key, letter.Value, letter.Headers)
		}
	}
	return builder, dead
}

// before returns the part of ascending ranges that lies before an offset.
func before(dead []delivery.Dead, offset record.Offset) []delivery.Dead {
	dead = slices.DeleteFunc(slices.Clone(dead), func(d delivery.Dead) bool { return d.First >= offset })
	if n := len(dead); n > 0 {
		dead[n-1].Last = min(dead[n-1].Last, offset-1)
	}
	return dead
}

// readCopies reads dead records until they fill a batch, and returns the ranges that it has covered.
// Only the first record may be large.
func (s *Service) readCopies(ctx context.Context, source *broker.Partition, dead []delivery.Dead, limit int, copies map[record.Offset]subscription.Event) ([]delivery.Dead, error) {
	ranges := make([]delivery.Range, len(dead))
	for i := range dead {
		ranges[i] = dead[i].Range
	}
	err := s.readRanges(ctx, source, ranges, func(e *subscription.Event, _ int32) bool {
		if e.Offset > dead[0].First && (limit <= 0 || isLarge(e)) {
			dead = before(dead, e.Offset)
			return false
		}
		copies[e.Offset], limit = clone(e), limit-sizeOf(e)
		return true
	})
	return dead, err
}

// sizeOf returns at least the bytes that a record takes in a batch.
func sizeOf(e *subscription.Event) int {
	size := len(e.Key) + len(e.Value)
	for _, h := range e.Headers {
		size += len(h.Key) + len(h.Value) + 10
	}
	return size
}

// newLetter adds the headers of a dead letter to the copy of a record, which may be empty.
func newLetter(name string, source *broker.Partition, offset record.Offset, d delivery.Dead, letter subscription.Event) subscription.Event {
	letter.Headers = withoutLetterHeaders(letter.Headers)
	for _, h := range [][2]string{
		{delivery.HeaderTopic, source.Topic().Name},
		{delivery.HeaderPartition, strconv.Itoa(int(source.Number()))},
		{delivery.HeaderOffset, strconv.FormatInt(int64(offset), 10)},
		{delivery.HeaderGroup, name},
		{delivery.HeaderDeliveries, strconv.Itoa(int(d.Deliveries))},
		{delivery.HeaderMessage, d.Message()},
	} {
		letter.Headers = append(letter.Headers, record.Header{Key: []byte(h[0]), Value: []byte(h[1])})
	}
	return letter
}

func withoutLetterHeaders(headers []record.Header) []record.Header {
	return slices.DeleteFunc(slices.Clone(headers), func(h record.Header) bool { return strings.HasPrefix(string(h.Key), delivery.HeaderPrefix) })
}

// deadLetterPartition returns where the letters of a partition go. It creates the topic if the
// cluster allows that.
func (s *Service) deadLetterPartition(ctx context.Context, name string, source int32) (*broker.Partition, error) {
	if err := s.broker.View().CheckDeadLetterTopic(name); err != nil {
		return nil, err
	}
	if s.broker.View().TopicByName(name) == nil {
		created, err := s.broker.Metadata().CreateTopics(ctx, &meta.CreateTopics{Topics: []meta.CreateTopic{meta.NewDeadLetterTopic(name)}})
		if err == nil && !errors.Is(created.Topics[0].Err, meta.ErrTopicExists) {
			err = created.Topics[0].Err
		}
		if err != nil {
			return nil, fmt.Errorf("create dead-letter topic %s: %w", name, err)
		}
	}
	topic := s.broker.View().TopicByName(name)
	if topic == nil || !topic.Options.TakesDeadLetters {
		return nil, fmt.Errorf("dead-letter topic %s: %w", name, apierr.ErrUnknownTopicOrPartition)
	}
	return s.broker.PartitionOf(topic, source%int32(len(topic.Partitions)))
}
