package broker

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/events/tags"
)

// typedEvents makes an event of each text "KEY ID TYPE DATA".
func typedEvents(texts ...string) (events []eventstore.Event) {
	for _, text := range texts {
		f := strings.SplitN(text, " ", 4)
		events = append(events, eventstore.Event{Key: []byte(f[0]), ID: f[1], Headers: []record.Header{{Key: []byte("ce_type"), Value: []byte(f[2])}}, Value: []byte(f[3])})
	}
	return events
}

func appendOutcome(duplicate bool, err error) string {
	if reused, ok := errors.AsType[*streams.ReusedIDError](err); ok {
		return fmt.Sprintf("event %d reuses %d", reused.Event, reused.Version)
	}
	switch {
	case errors.As(err, new(*streams.ConflictError)):
		return "conflict"
	case errors.As(err, new(*tags.ConditionError)):
		return "condition"
	case err != nil:
		return err.Error()
	case duplicate:
		return "retry"
	}
	return "stored"
}

// appendTyped appends to one stream, or atomically if the request is given.
func (n *testNode) appendTyped(t *testing.T, atomic *eventstore.AtomicRequest, whole bool, expected Expected, texts ...string) string {
	events := typedEvents(texts...)
	if atomic == nil {
		got, err := n.Streams().Append(t.Context(), &eventstore.AppendRequest{Topic: "es", Key: events[0].Key, Expected: expected, Events: events, WholeStream: whole})
		return appendOutcome(got.Duplicate, err)
	}
	request := *atomic
	request.Topic, request.Events, request.WholeStreams = "es", events, whole
	request.Expected = append(request.Expected, streams.Expectation{Key: events[0].Key, Version: expected})
	got, err := n.Streams().AppendAtomic(t.Context(), &request)
	return appendOutcome(got.Duplicate, err)
}

// TestAppendWithAUsedIDIsNeverDropped runs each case as a single and an atomic append, on the leader and forwarded.
func TestAppendWithAUsedIDIsNeverDropped(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("es", 1, "eventstore.tags", "true")
		leader := c.leader("es", 0)
		const debit, note = `a 1 debited {"cents":5,"to":{"$personal":{"data":"AA=="}}}`, "a 2 noted 1"
		check := func(whole bool, expected Expected, want string, texts ...string) {
			t.Helper()
			for _, n := range []*testNode{leader, c.other(leader)} {
				for _, atomic := range []*eventstore.AtomicRequest{nil, {}} {
					if got := n.appendTyped(t, atomic, whole, expected, texts...); got != want {
						t.Errorf("%q at %v, atomic %t, forwarded %t: %s, want %s", texts, expected, atomic != nil, n != leader, got, want)
					}
				}
			}
		}
		checkAll := func(whole bool) {
			t.Helper()
			check(whole, ExpectAny, "retry", debit, note)
			check(whole, ExpectAny, "retry", `a 1 debited {"to":{"$personal":{"data":"AQ=="}}, "cents":5}`)
			check(whole, ExpectAny, "event 0 reuses 0", strings.Replace(debit, "debited", "refunded", 1))
			check(whole, ExpectExists, "event 0 reuses 0", strings.Replace(debit, "5", "6", 1))
			check(whole, ExpectAny, "event 1 reuses 1", debit, "a 2 noted 2")
			check(whole, ExpectAny, "event 1 reuses 1", "a new noted 1", "a 2 noted 2")
			check(whole, ExpectAny, "conflict", note, "a new noted 1")
			check(whole, ExpectNone, "conflict", "a 1 refunded 5")
			check(whole, 0, "conflict", "a 2 noted 2")
			check(whole, 0, "retry", note)
		}
		if got := leader.appendTyped(t, nil, false, ExpectNone, debit, note); got != "stored" {
			t.Fatal(got)
		}
		checkAll(false)
		leader = c.transferLeadership(leader) // The new one has only the log and the index.
		checkAll(false)

		// Only a search of the whole stream finds the events now.
		for i := range 2 * streams.DuplicateWindow {
			c.appendEvents("a", fmt.Sprint("filler-", i))
		}
		checkAll(true)
		c.erase("a", 2)
		c.awaitErased("a", "cents")
		check(true, ExpectAny, "retry", "a 1 debited 7")
		check(true, ExpectAny, "event 0 reuses 0", "a 1 refunded 7")
		check(false, ExpectNone, "retry", "a 1 debited 7")
		check(false, ExpectNone, "conflict", "a 1 refunded 7")
	})
}

func TestAtomicAppendWithAUsedID(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.create("es", 1, "eventstore.tags", "true")
		n := c.leader("es", 0)
		failIf := func(eventType string) *eventstore.AtomicRequest {
			return &eventstore.AtomicRequest{FailIf: &tags.Query{Items: []tags.Item{{Types: []string{eventType}}}}}
		}
		for _, step := range []struct {
			request *eventstore.AtomicRequest
			events  []string
			want    string
		}{
			{failIf("out"), []string{"a 1 out 5", "b 2 in 5"}, "stored"},
			{failIf("out"), []string{"a 1 out 5", "b 2 in 5"}, "retry"},
			{failIf("out"), []string{"a 1 out 5", "b 2 in 6"}, "condition"},
			{failIf("other"), []string{"a 1 out 5", "b 2 in 6"}, "event 1 reuses 0"},
			{&eventstore.AtomicRequest{}, []string{"c 3 out 6", "b 2 in 6"}, "event 1 reuses 0"},
			{&eventstore.AtomicRequest{Expected: []streams.Expectation{{Key: []byte("b"), Version: ExpectNone}}}, []string{"a 1 out 6", "b 4 in 6"}, "conflict"},
		} {
			if got := n.appendTyped(t, step.request, false, ExpectAny, step.events...); got != step.want {
				t.Errorf("%q: %s, want %s", step.events, got, step.want)
			}
		}
	})
}

// TestConcurrentAppendsWithOneID compares with an original that is not in the log yet.
func TestConcurrentAppendsWithOneID(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("es", 1, "eventstore.enable", "true")
		n := c.leader("es", 0)
		var all sync.WaitGroup
		outcomes := make([]string, 8)
		for i := range outcomes {
			all.Go(func() {
				outcomes[i] = n.appendTyped(t, nil, false, ExpectAny, fmt.Sprint("a 1 paid ", i%2, strings.Repeat(" ", i)))
			})
		}
		all.Wait()
		got := strings.Join(outcomes, ", ")
		if strings.Count(got, "stored") != 1 || strings.Count(got, "retry") != 3 || strings.Count(got, "event 0 reuses 0") != 4 {
			t.Error(got)
		}
	})
}
