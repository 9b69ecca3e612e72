package framework

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
)

// A desk is a gym whose releases charge with a provider that the test controls. It counts every attempt.
type desk struct {
	*gym
	mu    sync.Mutex // guards tried
	tried []string   // the requests
}

func withDesk(t *testing.T, test func(*desk)) {
	withGym(t, func(g *gym) { test(&desk{gym: g}) })
}

// deskOutcome is the event of a handler.
type deskOutcome struct{ Text string }

// A deskRelease has one call, whose responses have the type R. Its handler appends them as text, unless bug fails.
type deskRelease[R any] struct {
	send    func(ctx context.Context, request string) (R, error)
	bug     func(*Decider) error
	tune    func(*Effect)
	declare func(*Entity[int], *Calls[string])
}

func (r deskRelease[R]) in(t *desk) auction {
	return auction{arrange: func([]Component) []Component {
		c := NewEntity[int]("gym")
		c.SetTopic("gym", 2)
		Event(c, "outcome", func(s *int, _ deskOutcome) { *s++ })
		send := func(ctx context.Context, _, request string) (R, error) {
			t.mu.Lock()
			t.tried = append(t.tried, request)
			t.mu.Unlock()
			return r.send(ctx, request)
		}
		charge := NewCall(c, "charge", send, func(d *Decider, _ int, request string, response R) error {
			if r.bug != nil {
				return r.bug(d)
			}
			return d.Append(deskOutcome{fmt.Sprint(request, " ", response, " cancelled=", d.Cancelled())})
		}, func(e *Effect) { applyOr(e, r.tune, nil) })
		Command(c, "bill", func(d *Decider, _ int, request string) error { charge.Start(d, request); return nil })
		Command(c, "cancel", func(d *Decider, _ int, _ struct{}) error { charge.CancelAll(d); return nil })
		if r.declare != nil {
			r.declare(c, charge)
		}
		return []Component{c}
	}}
}

func respondsWith[R any](response R) func(context.Context, string) (R, error) {
	return func(context.Context, string) (R, error) { return response, nil }
}

func buggy(*Decider) error { return errors.New("a bug") }

func (t *desk) attempts() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.tried)
}

// stored returns the values of the records with a type that contain a text.
func (t *desk) stored(eventType, text string) (values []string) {
	end, err := t.log.EndOffsets(t.t.Context(), "gym")
	t.must(err)
	t.must(t.log.Replay(t.t.Context(), client.ReplayRequest{To: end, Visit: func(r client.Record) error {
		if stored, _ := r.Header(event.HeaderType); string(stored) == eventType && strings.Contains(string(r.Value), text) {
			values = append(values, string(r.Value))
		}
		return nil
	}}))
	return values
}

func (t *desk) notes() []string { return t.stored("stela.call.started", `"notes"`) }

// expect waits for the outcomes, in any order, and then checks the number of attempts. A negative one stands for any.
func (t *desk) expect(attempts int, outcomes ...string) {
	t.t.Helper()
	t.eventually(func() error {
		var got []string
		for _, value := range t.stored("outcome", "") {
			var e deskOutcome
			t.must(json.Unmarshal([]byte(value), &e))
			got = append(got, e.Text)
		}
		if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(outcomes))) {
			return fmt.Errorf("the outcomes are %q, want %q", got, outcomes)
		}
		return nil
	})
	if time.Sleep(time.Second); attempts >= 0 && len(t.attempts()) != attempts {
		t.t.Errorf("the attempts were %q, want %d", t.attempts(), attempts)
	}
}

// billAll starts one call in each of n streams, and returns the outcomes that the response "ok" leads to.
func (t *desk) billAll(n int) (outcomes []string) {
	for i := range n {
		t.command(0, fmt.Sprint("c", i), "bill", fmt.Sprint(i))
		outcomes = append(outcomes, fmt.Sprint(i, " ok cancelled=false"))
	}
	return outcomes
}
