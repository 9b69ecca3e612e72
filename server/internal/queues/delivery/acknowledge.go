package delivery

import (
	"errors"
	"fmt"
	"time"

	"github.com/stela-db/stela/log/record"
)

// An Outcome is what a worker says about records. The first five have Kafka's numbers.
type Outcome uint8

// The outcomes.
const (
	Gap     Outcome = iota // there is no record at these offsets
	Accept                 // the work is done
	Release                // the work failed, and is to be tried again
	Reject                 // the work can never succeed
	Renew                  // the work goes on
	Unsent                 // no handler has tried the records, so the delivery does not count
)

// An Ack gives the outcome for a range of offsets.
type Ack struct {
	First, Last record.Offset
	Outcome     Outcome
}

// A Note is what a worker may add to an outcome.
type Note struct {
	Reason string        // with Release and Reject: the error, for the dead letter; with Unsent: a crash, so deliver them alone
	Delay  time.Duration // with Release and Unsent: until the next delivery; 0 leaves that to the queue
}

// The errors of Acknowledge.
var (
	// ErrNotHeld says that the worker does not have the lock of a record (121).
	ErrNotHeld = errors.New("the lock has ended: it timed out, the record was acknowledged before, or the leader changed")
	// ErrNoRenewal says that the queue does not let workers renew their locks (121).
	ErrNoRenewal = errors.New("the queue has share.renew.acknowledge.enable=false")
)

// Acknowledge applies an outcome to those of the records whose locks the holder has. It returns
// ErrNotHeld if there are others.
func (st *State) Acknowledge(holder Holder, ack Ack) error {
	return st.AcknowledgeWith(holder, ack, Note{})
}

// AcknowledgeWith is Acknowledge with a note.
func (st *State) AcknowledgeWith(holder Holder, ack Ack, note Note) error {
	if ack.Outcome == Renew && !st.options.Renew {
		return ErrNoRenewal
	}
	isHeld := func(s *span) bool { return s.phase == locked && s.holder == holder }
	held := st.each(ack.First, ack.Last, isHeld, func(s *span) {
		switch ack.Outcome {
		case Gap:
			st.countMissing(int64(s.size()), false)
			st.finish(s)
		case Accept:
			st.totals.Accepted += int64(s.size())
			st.finish(s)
		case Release:
			s.suspect = false
			st.fail(s, note)
		case Reject:
			s.failures, s.reason = s.failures+1, note.Reason
			st.giveUp(s, Rejected)
		case Renew:
			st.renew(s)
		case Unsent:
			if s.postponed = note.Delay > 0; note.Reason == "" {
				st.retryAfter(s, note.Delay)
				return
			}
			s.crashed = true
			st.failUnless(true, s, note)
		}
	})
	if ack.Outcome != Gap && int64(held) <= int64(ack.Last-ack.First) {
		return fmt.Errorf("offsets %d to %d: %w", ack.First, ack.Last, ErrNotHeld)
	}
	return nil
}

// finish settles a span for good.
func (st *State) finish(s *span) {
	st.settle(s)
	st.changed, st.wake, st.starved = true, st.wake || st.starved, false
}

// retryAfter is retry with a wait, which may be 0.
func (st *State) retryAfter(s *span, wait time.Duration) {
	if wait > 0 {
		s.due = st.now.Date + wait.Milliseconds() + 1 // The date is rounded down.
	}
	st.retry(s)
}

// retry ends a span's lock and schedules it again.
func (st *State) retry(s *span) {
	st.leave(s)
	st.schedule(s)
	st.touch(s)
	st.changed, st.wake = true, true
}
