package framework_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework"
)

// A till is a payment provider that refuses every customer who is not cleared.
type till struct {
	mu       sync.Mutex // guards all below
	cleared  map[string]bool
	attempts map[string]int
	journal  []string // the customers who were charged, once for each accepted attempt

	hasBug atomic.Bool // The handlers of responses and of timers fail.
}

type tillOutcome struct{ Text string }

func newTill() *till { return &till{cleared: map[string]bool{}, attempts: map[string]int{}} }

func (p *till) send(_ context.Context, _, customer string) (bool, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.attempts[customer]++; !p.cleared[customer] {
		return false, errors.New("connection refused")
	}
	p.journal = append(p.journal, customer)
	return true, nil
}

func (p *till) clear(customers ...string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, customer := range customers {
		p.cleared[customer] = true
	}
}

func (p *till) tried() map[string]int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.attempts)
}

func (p *till) charged() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Sorted(slices.Values(p.journal))
}

// entity returns a service whose command "bill" starts a call, and "remind" a timer that is due after some seconds.
func (p *till) entity() *framework.Entity[int] {
	c := framework.NewEntity[int]("bills")
	framework.Event(c, "outcome", func(s *int, _ tillOutcome) { *s++ })
	conclude := func(d *framework.Decider, text string) error {
		if p.hasBug.Load() {
			return errors.New("a bug")
		}
		return d.Append(tillOutcome{text})
	}
	charge := framework.NewCall(c, "charge", p.send, func(d *framework.Decider, _ int, _ string, _ bool) error { return conclude(d, "paid") })
	framework.OnFailure(c, charge, func(d *framework.Decider, _ int, _ string, f framework.Failure) error {
		return d.Append(tillOutcome{fmt.Sprint(f.Cause, " ", f.Error, " ", f.MayHaveActed)})
	})
	remind := framework.NewTimer(c, "remind", func(d *framework.Decider, _ int, _ struct{}) error { return conclude(d, "reminded") })
	framework.Command(c, "bill", func(d *framework.Decider, _ int, _ struct{}) error { charge.Start(d, d.Stream()); return nil })
	framework.Command(c, "remind", func(d *framework.Decider, _, seconds int) error {
		remind.Start(d, d.Now().Add(time.Duration(seconds)*time.Second), struct{}{})
		return nil
	})
	return c
}

// A shift is an operator's work on a fleet with a till.
type shift struct {
	*fleet
	*till
	bills *framework.Entity[int]
}

func withShift(t *testing.T, test func(s *shift)) {
	withFleet(t, func(_ *testing.T, f *fleet) {
		p := newTill()
		test(&shift{f, p, p.entity()})
	})
}

func (s *shift) startAll(count int) (instances []*jobInstance) {
	for range count {
		instances = append(instances, s.run(s.bills, vfs.NewMem()))
	}
	time.Sleep(5 * time.Second)
	s.divide(instances...)
	return instances
}

func (s *shift) command(i *jobInstance, name, stream, body string) {
	s.t.Helper()
	in, err := s.bills.NewCommand(name, stream, "", []byte(body))
	succeed(s.t, err)
	_, err = i.Command(s.t.Context(), in)
	succeed(s.t, err)
}

func (s *shift) list(i *jobInstance, kind framework.PendingKind, filter framework.PendingFilter) (all []framework.PendingItem) {
	s.t.Helper()
	for isFirst := true; isFirst || filter.After != ""; isFirst = false {
		var err error
		filter.After, err = i.ops.Pending(s.t.Context(), kind, filter, func(items []framework.PendingItem) error {
			all = append(all, items...)
			return nil
		})
		succeed(s.t, err)
	}
	return all
}

// act expects a number of changes, and returns the reasons for which items were skipped.
func (s *shift) act(i *jobInstance, action framework.PendingAction, request framework.PendingRequest, changes int) (skipped string) {
	s.t.Helper()
	request.Operator, request.Reason = "alice", "a ticket"
	result, err := i.ops.ChangePending(s.t.Context(), action, request, func(items []framework.PendingItem) error {
		for i := range items {
			skipped += items[i].Skipped
		}
		return nil
	})
	if err != nil || result.Changed != changes {
		s.t.Fatalf("%s %+v: %+v, %v; skipped: %s; want %d changes", action, request, result, err, skipped, changes)
	}
	return skipped
}

// streamsWith returns the stream of each record that contains a text.
func (s *shift) streamsWith(text string) (streams []string) {
	end, err := s.log.EndOffsets(s.t.Context(), "bills")
	succeed(s.t, err)
	succeed(s.t, s.log.Replay(s.t.Context(), client.ReplayRequest{To: end, Visit: func(r client.Record) error {
		if strings.Contains(string(r.Value), text) {
			streams = append(streams, string(r.Key))
		}
		return nil
	}}))
	return slices.Sorted(slices.Values(streams))
}

func (s *shift) expect(what string, got, want []string) {
	s.t.Helper()
	if !slices.Equal(got, want) {
		s.t.Errorf("%s: %q, want %q", what, got, want)
	}
}

func streamsOf(items []framework.PendingItem) (streams []string) {
	for i := range items {
		streams = append(streams, items[i].Stream)
	}
	return streams
}

func onStream(stream string) framework.PendingRequest {
	return framework.PendingRequest{Stream: stream}
}

func TestOperatorSettlesFailingCallsWhileAnInstanceDies(t *testing.T) {
	for name, isDivided := range map[string]bool{"two instances": false, "divided": true} {
		t.Run(name, func(t *testing.T) {
			withShift(t, func(s *shift) {
				var instances []*jobInstance
				if isDivided {
					s.bills.Divide()
					instances = s.spread(s.bills, 3)
				} else {
					instances = s.startAll(2)
				}
				var customers []string
				for n := range 30 {
					customers = append(customers, fmt.Sprintf("customer-%02d", n))
					s.command(instances[0], "bill", customers[n], "")
				}
				time.Sleep(time.Minute + 50*time.Millisecond) // No attempt starts at this time.
				failing := framework.PendingFilter{Name: "charge", State: "failing", Limit: 7}
				for _, i := range instances {
					before := s.tried()
					items := s.list(i, "calls", failing)
					s.expect("the list", streamsOf(items), customers)
					for _, it := range items {
						if it.Error != "connection refused" || it.Attempts < before[it.Stream] || it.Attempts > s.tried()[it.Stream] ||
							it.Started.IsZero() || it.NextAttempt.IsZero() || !it.AttemptsAsOf.IsZero() {
							s.t.Fatalf("an item is %+v", it)
						}
					}
				}

				// Half of the retries reach their owners at once, whichever instance that is.
				a, retried, givenUp := instances[0], customers[:10], customers[10:]
				s.clear(retried[:5]...)
				for _, customer := range retried[:5] {
					s.act(a, "retry", onStream(customer), 1)
				}
				s.within(time.Second, "the retries", func() bool { return len(s.streamsWith(`"paid"`)) == 5 })
				instances[1].kill()
				s.expect("the list after the kill", streamsOf(s.list(a, "calls", failing)), customers[5:])
				for _, customer := range retried[5:] {
					s.act(a, "retry", onStream(customer), 1)
				}
				s.clear(retried[5:]...) // Each of them was still pending for its action.
				s.within(time.Minute, "the other retries", func() bool { return len(s.streamsWith(`"paid"`)) == 10 })

				failing.Limit = 0
				s.act(a, "give-up", framework.PendingRequest{Filter: failing, Preview: true}, 20)
				s.expect("given up by the preview", s.streamsWith("give-up"), nil)
				s.act(a, "give-up", framework.PendingRequest{Filter: failing}, 20)
				s.within(5*time.Second, "no call is pending", func() bool { return len(s.list(a, "calls", framework.PendingFilter{})) == 0 })
				s.clear(customers...)
				time.Sleep(31 * time.Second) // Any further attempt would have been made.

				s.expect("the journal", s.charged(), retried)
				s.expect("paid", s.streamsWith(`"paid"`), retried)
				s.expect("failed", s.streamsWith(`"operator connection refused true"`), givenUp)
				s.expect("recorded retries", s.streamsWith(`"op":"retry"`), retried)
				s.expect("recorded operators", s.streamsWith(`"operator":"alice","reason":"a ticket"`), customers)
				s.verify(slices.Delete(instances, 1, 2)...)
			})
		})
	}
}

func TestOperatorMovesAndCancelsTimers(t *testing.T) {
	withShift(t, func(s *shift) {
		s.bills.Divide()
		instances := s.spread(s.bills, 3)
		a, customers := instances[0], strings.Fields("a b c d e f g h i j k l")
		for n, customer := range customers {
			s.command(a, "remind", customer, fmt.Sprint(10+n*100))
		}
		s.hasBug.Store(true)
		time.Sleep(20 * time.Second)
		for _, i := range instances {
			s.expect("all timers", streamsOf(s.list(i, "timers", framework.PendingFilter{Limit: 5})), customers)
			if due := s.list(i, "timers", framework.PendingFilter{State: "overdue"}); len(due) != 1 || due[0].State != "failing" || !strings.Contains(due[0].HandlerError, "a bug") {
				s.t.Errorf("the due timers are %+v", due)
			}
		}
		s.act(a, "cancel", framework.PendingRequest{State: "failing"}, 1)
		s.hasBug.Store(false)
		_, err := s.log.Stream("bills", "b").Erase(s.t.Context(), client.ExpectAny, 1)
		succeed(s.t, err)
		for _, i := range instances {
			s.expect("the timers that are left", streamsOf(s.list(i, "timers", framework.PendingFilter{})), customers[2:])
		}
		later := framework.PendingRequest{All: true, To: time.Now().Add(time.Hour)}
		s.act(a, "move", later, 10)
		s.act(a, "move", later, 0)
		time.Sleep(200 * time.Second)
		s.expect("reminded before the new time", s.streamsWith("reminded"), nil)
		s.act(instances[1], "move", framework.PendingRequest{Name: "remind", To: time.Now()}, 10)
		s.within(2*time.Second, "the timers fire", func() bool { return len(s.streamsWith("reminded")) == 10 })
		s.verify(instances...)
	})
}

func TestActionsKeepResponsesAndOrder(t *testing.T) {
	withShift(t, func(s *shift) {
		a := s.startAll(1)[0]
		s.hasBug.Store(true)
		s.clear("ada")
		s.command(a, "bill", "ada", "")
		s.command(a, "bill", "ada", "")
		time.Sleep(time.Minute)
		if skipped := s.act(a, "retry", onStream("ada"), 1); !strings.Contains(skipped, "an earlier call") {
			s.t.Errorf("the retry has skipped: %q", skipped)
		}
		if skipped := s.act(a, "give-up", onStream("ada"), 1); !strings.Contains(skipped, "has a response") {
			s.t.Errorf("giving up has skipped: %q", skipped)
		}
		s.hasBug.Store(false)
		s.act(a, "retry", onStream("ada"), 1)
		s.within(time.Second, "both calls end", func() bool { return len(s.streamsWith("Text")) == 2 })
		if attempts := s.tried()["ada"]; attempts != 1 || len(s.streamsWith("paid")) != 1 {
			s.t.Errorf("%d attempts have paid %q", attempts, s.streamsWith("paid"))
		}
	})
}

func TestListsAndCallsThatSucceedAddNoRecords(t *testing.T) {
	withShift(t, func(s *shift) {
		a := s.startAll(2)[0]
		s.clear("ada")
		s.command(a, "remind", "ada", "30")
		s.command(a, "bill", "ada", "")
		for range 6 {
			s.list(a, "calls", framework.PendingFilter{})
			s.list(a, "timers", framework.PendingFilter{})
			time.Sleep(10 * time.Second)
		}
		// Each has a record for its start, and one for its end that is appended together with its event.
		if records := len(s.streamsWith("")); records != 6 || s.streamsWith("notes") != nil {
			s.t.Errorf("the stream has %d records, and notes in %q", records, s.streamsWith("notes"))
		}
	})
}
