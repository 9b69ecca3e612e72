package queue

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/patience"
	"github.com/stela-db/stela/server/internal/queues/delivery"
)

// attemptTimeout bounds how long one shard may hold up the records of the others.
const attemptTimeout = 2 * time.Second

// maxColdWait bounds how long records stay locked while this node loads them from the tier.
const maxColdWait = 250 * time.Millisecond

// A Message is a record that a worker has locked.
type Message struct {
	subscription.Event

	Receipt      Receipt
	Deliveries   int32  // including this one
	Alone, Spare bool   // as in delivery.Delivery
	Transaction  string // "open", "committed" or "aborted"; "" outside of transactions
}

// A Receive asks for messages of one of a queue's topics.
type Receive struct {
	Group string
	Topic *meta.Topic
	Limit int
	Bytes int           // of all messages; the first may exceed it
	Wait  time.Duration // for the first message
	Busy  bool          // as in delivery.Request
	// Reserve, unless nil, is called with the size that the messages are about to have. After an error, the
	// record stays in the queue, and the Receive returns the messages that it has, or that error.
	Reserve func(bytes int) error
}

// A receiver collects the messages of one Receive.
type receiver struct {
	*Receive

	holder   delivery.Holder
	bytes    int
	full     bool
	messages []Message
}

// Receive locks the next messages.
//
// Leaders only say which offsets they have locked. This node reads the records from its own replica,
// and also waits there, so neither a large record nor a long poll occupies a call between nodes.
func (s *Service) Receive(ctx context.Context, request *Receive) ([]Message, error) {
	if _, err := s.FindWith(request.Group, request.Topic); err != nil {
		return nil, err
	}
	return s.receive(ctx, request)
}

func (s *Service) receive(ctx context.Context, request *Receive) ([]Message, error) {
	partitions, err := s.partitionsOf(request.Topic)
	if err != nil {
		return nil, err
	}
	var shards []broker.CoordinatorShard
	for _, p := range partitions {
		if !slices.Contains(shards, p.Shard()) {
			shards = append(shards, p.Shard())
		}
	}
	r := &receiver{Receive: request, holder: NewHolder()}
	begin, attempts := time.Now(), 0
	try := func() (done bool, retry time.Duration) {
		err = nil
		for i, start := 0, rand.IntN(len(shards)); i < len(shards) && !r.full; i++ {
			due, failure := s.receiveFrom(ctx, shards[(start+i)%len(shards)], r)
			if errors.Is(failure, apierr.ErrLoading) { // The leader's download does not wake this node.
				attempts++
				err, due = cmp.Or(err, failure), rpc.LoadingBackoff(attempts)
			} else if failure != nil {
				err, due = failure, 5*rpc.RetryBackoff
			}
			if due > 0 {
				retry = sooner(retry, due)
			}
		}
		left := r.Wait - time.Since(begin)
		if isTransient(err) || errors.Is(err, apierr.ErrLoading) {
			return len(r.messages) > 0, retry
		}
		return len(r.messages) > 0 || err != nil || left <= 0, sooner(retry, left)
	}
	if done, _ := try(); !done {
		end := begin.Add(max(r.Wait, attemptTimeout))
		lineEnd := end
		if err == nil { // Only a failure is worth more than the wait that the worker has asked for.
			lineEnd = begin.Add(r.Wait)
		}
		hadTurn := s.lines.inTurn(ctx, request, lineEnd, func() { s.await(ctx, partitions, time.Until(end), try) })
		if !hadTurn && ctx.Err() == nil {
			try() // An empty result must say that no record is ready now.
		}
	}
	if len(r.messages) > 0 {
		return r.messages, nil
	}
	return nil, err
}

// receiveFrom makes one attempt with a shard's leader. It returns when a delayed record is due there, or 0.
//
//	request:  queue, topic id, holder, records, bytes, whether the receiver has messages, whether it is busy
//	response: milliseconds until a record is due, full, alone, list of (partition, list of (first, last, deliveries)), spare
func (s *Service) receiveFrom(ctx context.Context, shard broker.CoordinatorShard, r *receiver) (time.Duration, error) {
	if ctx.Err() != nil {
		return 0, unavailable(shard, apierr.ErrTimedOut)
	}
	// If this node's shutdown cut the call off, the records would stay locked and lose an attempt.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), attemptTimeout)
	defer cancel()
	var w rpc.Writer
	writeText(&w, r.Group)
	w.Bytes(r.Topic.ID[:])
	writeNumbers(&w, int64(r.holder), int64(r.Limit-len(r.messages)), int64(r.Bytes-r.bytes))
	w.Bool(len(r.messages) > 0)
	w.Bool(r.Busy)
	response, err := s.callNode(ctx, shard.Leader(), shard, kinds.CallQueueReceiveBusy, w)
	if err != nil {
		return 0, unavailable(shard, err)
	}
	due, full, alone := time.Duration(response.Int())*time.Millisecond, response.Bool(), response.Bool()
	ctx = patience.For(ctx, s.coldWait(r))
	var unused []Acknowledgement
	for range response.Count() {
		partition := record.Partition(response.Int())
		ranges := make([]delivery.Range, response.Count())
		for i := range ranges {
			ranges[i] = delivery.Range{First: record.Offset(response.Int()), Last: record.Offset(response.Int()), Deliveries: int32(response.Int())}
		}
		if err := checkMessage(response); err != nil {
			return 0, err
		}
		left, failure := s.collect(ctx, r, partition, ranges)
		unused, err = append(unused, left...), cmp.Or(err, failure)
	}
	if len(unused) > 0 {
		_ = s.acknowledgeAll(context.WithoutCancel(ctx), r.Group, unused) // After an error, their locks time out.
	}
	if alone && len(r.messages) > 0 {
		r.messages[0].Alone, r.messages[0].Spare = true, response.Bool()
	}
	r.full = r.full || full || len(r.messages) >= r.Limit
	return due, err
}

// coldWait returns how long a receiver may wait for the tier. A lock that ended meanwhile would cost an attempt.
func (s *Service) coldWait(r *receiver) time.Duration {
	if len(r.messages) > 0 {
		return 0
	}
	return min(maxColdWait, s.broker.View().Group(r.Group).Options.LockDuration/8)
}

func (s *Service) handleReceive(ctx context.Context, l *leadership, r *rpc.Reader, w *rpc.Writer) error {
	f := &Fetch{Group: readText(r), rangesOnly: true}
	id := r.Bytes()
	f.Request = delivery.Request{Holder: delivery.Holder(r.Int()), MaxRecords: int(r.Int()), MaxBytes: int(r.Int()), Continued: r.Bool()}
	if f.Busy = r.Bool(); r.Invalid || len(id) != len(record.TopicID{}) {
		return errMalformed
	}
	topic := s.broker.View().TopicByID(record.TopicID(id))
	if topic == nil {
		return apierr.ErrUnknownTopicOrPartition
	}
	partitions, err := s.partitionsOf(topic)
	if err != nil {
		return err
	}
	f.Partitions = slices.DeleteFunc(partitions, func(p *broker.Partition) bool { return p.Shard() != l.shard })
	result := s.Fetch(ctx, f)
	defer result.Release()
	full, found := false, []Delivered(nil)
	for _, d := range result.Partitions {
		if err = cmp.Or(err, d.Err); d.Records > 0 {
			full, found = full || d.Full, append(found, d)
		}
	}
	if result.loading { // An empty response would say that no record is ready.
		err = cmp.Or(err, apierr.ErrLoading)
	}
	if len(found) == 0 && err != nil {
		return err
	}
	w.Int(result.retry.Milliseconds())
	w.Bool(full)
	w.Bool(len(found) > 0 && found[0].Alone)
	w.Int(int64(len(found)))
	for _, d := range found {
		writeNumbers(w, int64(d.Partition.ID()), int64(len(d.Ranges)))
		for _, locked := range d.Ranges {
			writeNumbers(w, int64(locked.First), int64(locked.Last), int64(locked.Deliveries))
		}
	}
	w.Bool(len(found) > 0 && found[0].Spare)
	return nil
}

// collect adds the locked records of a partition to the receiver. It returns acknowledgements for
// the offsets that it could not use.
func (s *Service) collect(ctx context.Context, r *receiver, id record.Partition, ranges []delivery.Range) (unused []Acknowledgement, err error) {
	used, before := map[record.Offset]bool{}, len(r.messages)
	var noMemory error
	p, err := s.broker.PartitionByNumber(id)
	if err == nil && !r.full {
		err = s.readRanges(ctx, p, ranges, func(e *subscription.Event, deliveries int32) bool {
			size := sizeOf(e)
			r.full = len(r.messages) > 0 && r.bytes+size > r.Bytes
			if !r.full && r.Reserve != nil {
				noMemory = r.Reserve(r.bytes + size)
				r.full = noMemory != nil
			}
			if !r.full {
				r.messages = append(r.messages, Message{Event: clone(e), Receipt: Receipt{id, e.Offset, r.holder}, Deliveries: deliveries})
				r.bytes, used[e.Offset] = r.bytes+size, true
			}
			return !r.full
		})
		err = cmp.Or(err, noMemory)
	}
	if failure := markTransactions(p, r.messages[before:]); failure != nil {
		r.messages, used, err = r.messages[:before], nil, failure
	}
	outcome := delivery.Gap
	if err != nil || r.full {
		outcome = delivery.Unsent
	}
	for _, locked := range ranges {
		for offset := locked.First; offset <= locked.Last; offset++ {
			if !used[offset] {
				unused = append(unused, Acknowledgement{Receipt: Receipt{id, offset, r.holder}, Outcome: outcome})
			}
		}
	}
	return unused, err
}

// markTransactions finds out what became of the transactions that wrote messages.
func markTransactions(p *broker.Partition, messages []Message) (err error) {
	for i := 0; i < len(messages) && err == nil; i++ {
		if m := &messages[i]; m.Transactional {
			m.Transaction, err = p.TransactionOutcome(m.Producer, m.Offset)
		}
	}
	return err
}

func clone(e *subscription.Event) subscription.Event {
	c := *e
	c.Key, c.Value, c.Headers = bytes.Clone(e.Key), bytes.Clone(e.Value), slices.Clone(e.Headers)
	for i, h := range c.Headers {
		c.Headers[i] = record.Header{Key: bytes.Clone(h.Key), Value: bytes.Clone(h.Value)}
	}
	return c
}

// maxSkipped is how many offsets readRanges reads past rather than look up the next range.
const maxSkipped = 256

// readRanges calls visit with the records in ascending ranges, until it returns false. It reads this
// node's replica, and waits until that has them.
func (s *Service) readRanges(ctx context.Context, p *broker.Partition, ranges []delivery.Range, visit func(e *subscription.Event, deliveries int32) bool) error {
	hasAll := func() (bool, time.Duration) {
		end, err := p.HighWatermark()
		return err == nil && (len(ranges) == 0 || end > ranges[len(ranges)-1].Last), 0
	}
	if done, _ := hasAll(); !done {
		s.await(ctx, []*broker.Partition{p}, attemptTimeout, hasAll)
	}
	if done, _ := hasAll(); !done {
		return fmt.Errorf("node %d is behind the leader: %w", s.broker.Node(), apierr.ErrLeaderNotAvailable)
	}
	for more, prefetched := true, 0; more && len(ranges) > 0; {
		if prefetched <= 0 {
			prefetched = prefetchRanges(ctx, p, ranges)
		}
		n := 1
		for n < len(ranges) && ranges[n].First-ranges[n-1].Last <= maxSkipped {
			n++
		}
		near := ranges[:n]
		err := p.Scan(ctx, near[0].First, near[n-1].Last+1, func(e *subscription.Event) bool {
			for near[0].Last < e.Offset {
				near = near[1:]
			}
			more = e.Offset < near[0].First || visit(e, near[0].Deliveries)
			return more
		})
		if err != nil {
			return err
		}
		ranges, prefetched = ranges[n:], prefetched-n
	}
	return nil
}

// prefetchRanges loads the beginnings of the first ranges in parallel, and returns their number.
func prefetchRanges(ctx context.Context, p *broker.Partition, ranges []delivery.Range) int {
	ranges = ranges[:min(len(ranges), subscription.PrefetchWindow)]
	p.Prefetch(ctx, func(yield func(record.Offset) bool) {
		slices.Values(ranges)(func(r delivery.Range) bool { return yield(r.First) })
	})
	return len(ranges)
}
