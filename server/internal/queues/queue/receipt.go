package queue

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/delivery"
)

// A Receipt identifies one delivery of a record.
type Receipt struct {
	Partition record.Partition
	Offset    record.Offset
	Holder    delivery.Holder
}

const receiptBytes = 20

// String returns the receipt as clients see it.
func (r Receipt) String() string {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, receiptBytes), uint64(r.Holder))
	b = binary.BigEndian.AppendUint32(b, uint32(r.Partition))
	return base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint64(b, uint64(r.Offset)))
}

// ParseReceipt reverses Receipt.String.
func ParseReceipt(text string) (Receipt, error) {
	b, err := base64.RawURLEncoding.Strict().DecodeString(text)
	if err != nil || len(b) != receiptBytes || strings.ContainsAny(text, "\r\n") || binary.BigEndian.Uint64(b[12:]) >= 1<<62 {
		return Receipt{}, fmt.Errorf("%.40q is not a receipt; send the one that came with the message: %w", text, apierr.ErrInvalidRequest)
	}
	return Receipt{
		Holder: delivery.Holder(binary.BigEndian.Uint64(b)), Partition: record.Partition(binary.BigEndian.Uint32(b[8:])),
		Offset: record.Offset(binary.BigEndian.Uint64(b[12:])),
	}, nil
}

// An Acknowledgement is the outcome for one message.
type Acknowledgement struct {
	Receipt Receipt
	Outcome delivery.Outcome
	Note    delivery.Note
	// Err is set by Acknowledge: nil if the outcome is confirmed, delivery.ErrNotHeld or
	// delivery.ErrNoRenewal if it was refused, or else one that wraps apierr.ErrTimedOut.
	Err error

	partition *broker.Partition
	answered  bool
}

// refusals are the results of an acknowledgement. Nodes exchange their indexes.
var refusals = []error{nil, delivery.ErrNotHeld, delivery.ErrNoRenewal}

// Acknowledge applies outcomes to messages of a queue's topic. An error means that it applied none.
func (s *Service) Acknowledge(ctx context.Context, group string, topic *meta.Topic, acks []Acknowledgement) error {
	g, err := s.FindWith(group, topic)
	if err != nil {
		return err
	}
	for i := range acks {
		if owner, _ := s.broker.View().Partition(acks[i].Receipt.Partition); owner == nil || owner.ID != topic.ID {
			return fmt.Errorf("receipt %s is not from topic %s: %w", acks[i].Receipt, topic.Name, apierr.ErrInvalidRequest)
		}
		if err := checkNote(&acks[i].Note, &topic.Options); err != nil {
			return err
		}
	}
	if g.Options.Expires(&topic.Options) {
		if err := s.checkAges(ctx, acks, topic.Options.RetentionMs); err != nil {
			return err
		}
	}
	return s.acknowledgeAll(ctx, group, acks)
}

// checkAges returns an error if a record would expire before its retry. It skips the records that this
// node cannot read, which are either new or gone.
func (s *Service) checkAges(ctx context.Context, acks []Acknowledgement, retentionMs int64) (late error) {
	delays := map[record.Partition]map[record.Offset]time.Duration{}
	for i := range acks {
		if r, delay := acks[i].Receipt, acks[i].Note.Delay; delay > time.Millisecond {
			if delays[r.Partition] == nil {
				delays[r.Partition] = map[record.Offset]time.Duration{}
			}
			delays[r.Partition][r.Offset] = delay
		}
	}
	for number, byOffset := range delays {
		p, err := s.broker.PartitionByNumber(number)
		if err != nil {
			return err
		}
		end, err := p.HighWatermark()
		var ranges []delivery.Range
		for _, offset := range slices.Sorted(maps.Keys(byOffset)) {
			if err == nil && offset < end {
				ranges = append(ranges, delivery.Range{First: offset, Last: offset})
			}
		}
		if len(ranges) == 0 {
			continue
		}
		_ = s.readRanges(ctx, p, ranges, func(e *subscription.Event, _ int32) bool {
			age, delay := time.Now().UnixMilli()-e.Timestamp, byOffset[e.Offset]
			if e.Timestamp > 0 && age+delay.Milliseconds() > retentionMs {
				late = fmt.Errorf("record %d/%d is %d ms old and would expire before a retry after %v; shorten the delay or raise retention.ms (%d): %w",
					p.Number(), e.Offset, age, delay, retentionMs, apierr.ErrInvalidRequest)
			}
			return late == nil
		})
	}
	return late
}

// maxReasonBytes is how much of a worker's error a dead letter keeps.
const maxReasonBytes = 1000

// checkNote returns an error if the queue cannot do what a note asks for. It shortens the reason.
func checkNote(note *delivery.Note, o *meta.TopicOptions) error {
	switch {
	case *note == delivery.Note{}:
	case note.Delay.Milliseconds() > delivery.MaxDelay:
		return fmt.Errorf("the retry is more than ten years away; shorten the delay, or reject the message: %w", apierr.ErrInvalidRequest)
	case o.MaxDelayMs() >= 0 && note.Delay.Milliseconds() > o.MaxDelayMs():
		return fmt.Errorf("a retry after %v is later than the topic keeps records (%d ms); %s: %w",
			note.Delay, o.RetentionMs, delivery.LongDelayAdvice, apierr.ErrInvalidRequest)
	}
	note.Reason = strings.ToValidUTF8(note.Reason[:min(len(note.Reason), maxReasonBytes)], "")
	return nil
}

// Return gives back messages that have not reached their worker. The deliveries do not count.
func (s *Service) Return(ctx context.Context, group string, messages []Message) {
	acks := make([]Acknowledgement, len(messages))
	for i := range messages {
		acks[i] = Acknowledgement{Receipt: messages[i].Receipt, Outcome: delivery.Unsent}
	}
	_ = s.acknowledgeAll(ctx, group, acks) // After an error, their locks time out.
}

// acknowledgeAll forwards acknowledgements to their leaders.
//
//	item:   queue, holder, offset, outcome; with CallQueueNotes also the reason and the delay
//	result: index in refusals
func (s *Service) acknowledgeAll(ctx context.Context, group string, acks []Acknowledgement) (err error) {
	items, kind := make([]*Acknowledgement, len(acks)), kinds.CallQueueAcknowledge
	for i := range acks {
		if items[i] = &acks[i]; acks[i].Note != (delivery.Note{}) {
			kind = kinds.CallQueueNotes
		}
		if acks[i].partition, err = s.broker.PartitionByNumber(acks[i].Receipt.Partition); err != nil {
			return err
		}
	}
	err = callEach(ctx, s, kind, items,
		func(a *Acknowledgement) *broker.Partition { return a.partition },
		func(w *rpc.Writer, a *Acknowledgement) {
			writeText(w, group)
			writeNumbers(w, int64(a.Receipt.Holder), int64(a.Receipt.Offset), int64(a.Outcome))
			if kind == kinds.CallQueueNotes {
				writeText(w, a.Note.Reason)
				w.Int(int64(a.Note.Delay))
			}
		},
		func(r *rpc.Reader, a *Acknowledgement) {
			if i := r.Int(); !r.Invalid && 0 <= i && i < int64(len(refusals)) {
				a.Err, a.answered = refusals[i], true
			}
		})
	for _, a := range items {
		if !a.answered {
			a.Err = fmt.Errorf("%w: %w", apierr.ErrTimedOut, cmp.Or(err, errMalformed))
		}
	}
	return nil
}

func (s *Service) handleAcknowledge(ctx context.Context, l *leadership, r *rpc.Reader, w *rpc.Writer) error {
	return s.applyOutcomes(ctx, l, r, w, func() delivery.Note { return delivery.Note{} })
}

func (s *Service) handleNotes(ctx context.Context, l *leadership, r *rpc.Reader, w *rpc.Writer) error {
	return s.applyOutcomes(ctx, l, r, w, func() delivery.Note { return delivery.Note{Reason: readText(r), Delay: time.Duration(r.Int())} })
}

func (s *Service) applyOutcomes(ctx context.Context, l *leadership, r *rpc.Reader, w *rpc.Writer, readNote func() delivery.Note) error {
	type item struct {
		holder delivery.Holder
		ack    delivery.Ack
		note   delivery.Note
		result int64
	}
	var all []*item
	byState := map[delivery.ID][]*item{}
	err := s.handleEach(r, func(p *broker.Partition) error {
		id := delivery.ID{Partition: p.ID(), Group: readText(r)}
		holder, offset, outcome := delivery.Holder(r.Int()), record.Offset(r.Int()), delivery.Outcome(r.Int())
		it := &item{holder: holder, ack: delivery.Ack{First: offset, Last: offset, Outcome: outcome}, note: readNote()}
		all, byState[id] = append(all, it), append(byState[id], it)
		return nil
	})
	if err != nil {
		return err
	}
	var commits []*commit
	for id, items := range byState {
		last, failure := s.useIn(l, id, func(a *active) error {
			for _, it := range items {
				err := a.state.AcknowledgeWith(it.holder, it.ack, it.note)
				it.result = int64(slices.IndexFunc(refusals, func(known error) bool { return errors.Is(err, known) }))
			}
			return nil
		})
		commits, err = append(commits, last), errors.Join(err, failure)
	}
	for _, c := range commits {
		err = errors.Join(err, c.wait(ctx))
	}
	for _, it := range all {
		w.Int(it.result)
	}
	return err
}
