package framework

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

type (
	gymMember struct{ Visits, Paid, Reminded int }
	// A gymFee is a request, and the event that says what the handler has started. Its ID is unique.
	gymFee struct {
		ID, Call string
		Cents    int
		At       time.Time
	}
	gymVisit     struct{}
	gymPaid      gymFee
	gymCancelled struct{ ID string }
	gymReminded  struct{ ID string }
)

// A gymRelease charges for visits. Its fields change what the folds count and what the handlers start.
type gymRelease struct {
	price, weight, free int
	version             int
	calls               []string // default: only "charge"; the handler starts the last one
	omitsTimer          bool
	isDivided           bool
	breaksHandler       bool // of the responses of the club
	declare             func(*Entity[gymMember])
	change              func(*Definition) // plants a bug, or makes it another framework
}

type gymEntity struct {
	*Entity[gymMember]
	change func(*Definition)
}

func (c gymEntity) Definition() Definition {
	d := c.Entity.Definition()
	applyOr(&d, c.change, nil)
	return d
}

func (r gymRelease) component(send func(context.Context, string, gymFee) (bool, error)) Component {
	c := NewEntity[gymMember]("gym")
	c.SetTopic("gym", 2)
	if c.SetStateVersion(r.version); r.isDivided {
		c.Divide()
	}
	Event(c, "visited", func(s *gymMember, _ gymVisit) { s.Visits += 1 + r.weight })
	Event(c, "billed", func(*gymMember, gymFee) {})
	Event(c, "paid", func(s *gymMember, _ gymPaid) { s.Paid++ })
	Event(c, "cancelled", func(*gymMember, gymCancelled) {})
	Event(c, "reminded", func(s *gymMember, _ gymReminded) { s.Reminded++ })
	if r.calls == nil {
		r.calls = []string{"charge"}
	}
	var calls []*Calls[gymFee]
	for _, name := range r.calls {
		calls = append(calls, NewCall(c, name, send, func(d *Decider, _ gymMember, fee gymFee, _ bool) error { return d.Append(gymPaid(fee)) }))
	}
	var remind *Timers[string]
	if !r.omitsTimer {
		remind = NewTimer(c, "remind", func(d *Decider, _ gymMember, id string) error { return d.Append(gymReminded{id}) })
	}
	Command(c, "visit", func(d *Decider, s gymMember, delay time.Duration) error {
		if s.Visits < r.free || len(calls) == 0 {
			return d.Append(gymVisit{})
		}
		fee := gymFee{d.Stream() + "/" + d.InputID(), r.calls[len(calls)-1], r.price + s.Visits, d.Now()}
		if calls[len(calls)-1].Start(d, fee); remind != nil {
			remind.Start(d, d.Now().Add(delay), fee.ID)
		}
		return d.Append(gymVisit{}, fee)
	})
	Command(c, "cancel", func(d *Decider, _ gymMember, place int) error {
		if pending := calls[0].Pending(d); place < len(pending) {
			calls[0].Cancel(d, pending[place].Key)
			return d.Append(gymCancelled{pending[place].Request.ID})
		}
		return nil
	})
	Command(c, "move", func(d *Decider, _ gymMember, delay time.Duration) error {
		for _, timer := range remind.Pending(d) {
			remind.Move(d, timer.Key, d.Now().Add(delay))
		}
		return nil
	})
	applyOr(c, r.declare, nil)
	return gymEntity{c, r.change}
}

// skipOutbox makes a definition skip the records of the outbox, as version 0.6 does.
func skipOutbox(d *Definition) {
	fold := d.Fold
	d.Fold = func(tx *state.Tx, e event.StoredEvent) error {
		if e.Type == outbox.Type {
			return nil
		}
		return fold(tx, e)
	}
}

// A gym runs its releases in a house, with a provider that notes every attempt.
type gym struct {
	*house
	losesResponses atomic.Bool
	commands       int

	mu       sync.Mutex // guards attempts
	attempts []gymAttempt
}

type gymAttempt struct {
	key string
	fee gymFee
}

func withGym(t *testing.T, test func(*gym)) {
	withHouse(t, func(h *house) { test(&gym{house: h}) })
}

func (g *gym) send(ctx context.Context, key string, fee gymFee) (bool, error) {
	g.mu.Lock()
	if attempt := (gymAttempt{key, fee}); !slices.Contains(g.attempts, attempt) {
		g.attempts = append(g.attempts, attempt)
	}
	g.mu.Unlock()
	if g.losesResponses.Load() {
		return false, errors.New("the response was lost")
	}
	return true, sleep.For(ctx, 700*time.Millisecond)
}

// sent returns the different attempts, in the order of their first arrival.
func (g *gym) sent() []gymAttempt {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.attempts)
}

func (g *gym) release(r gymRelease) auction {
	return auction{arrange: func([]Component) []Component { return []Component{r.component(g.send)} }}
}

func (g *gym) command(place int, stream, name string, body any) {
	g.t.Helper()
	g.commands++
	_, err := g.instances[place].Load().ops.web.Do(g.t.Context(), web.Call{
		Method: http.MethodPost, Path: "/gym/" + stream + "/" + name, Headers: map[string]string{"Idempotency-Key": fmt.Sprint(g.commands)}, Body: body,
	})
	g.must(err)
}

// events returns the stored events by type. Each has at least the ID of a fee.
func (g *gym) events() map[string][]gymFee {
	end, err := g.log.EndOffsets(g.t.Context(), "gym")
	g.must(err)
	events := map[string][]gymFee{}
	g.must(g.log.Replay(g.t.Context(), client.ReplayRequest{To: end, Visit: func(r client.Record) error {
		var fee gymFee
		eventType, _ := r.Header(event.HeaderType)
		err := json.Unmarshal(r.Value, &fee)
		events[string(eventType)] = append(events[string(eventType)], fee)
		return err
	}}))
	return events
}

// faults compares the attempts and the outcomes with the events that the handlers have appended beside their starts.
func (g *gym) faults() (faults []string) {
	events, attempts := g.events(), g.sent()
	count := func(eventType, id string) int {
		return len(slices.DeleteFunc(slices.Clone(events[eventType]), func(e gymFee) bool { return e.ID != id }))
	}
	keys, reached := map[string]bool{}, map[string]int{}
	for _, a := range attempts {
		if keys[a.key] || !slices.Contains(events["billed"], a.fee) {
			faults = append(faults, fmt.Sprintf("%+v was not started with the key %s", a.fee, a.key))
		}
		keys[a.key] = true
	}
	for _, fee := range events["billed"] {
		own := slices.DeleteFunc(slices.Clone(attempts), func(a gymAttempt) bool { return a.fee.ID != fee.ID })
		paid, reminded, isCancelled := count("paid", fee.ID), count("reminded", fee.ID), count("cancelled", fee.ID) > 0
		if len(own) > 1 || paid > len(own) || reminded != 1 || !isCancelled && !slices.Contains(events["paid"], fee) {
			faults = append(faults, fmt.Sprintf("%+v has the attempts %+v, %d payments and %d reminders", fee, own, paid, reminded))
		} else if stream, _, _ := strings.Cut(fee.ID, "/"); !isCancelled {
			place := slices.Index(attempts, own[0])
			if place < reached[stream+fee.Call] {
				faults = append(faults, fee.ID+" was sent before an earlier call")
			}
			reached[stream+fee.Call] = place
		}
	}
	return faults
}

// settle lets all calls finish, and returns the faults that remain.
func (g *gym) settle() (faults []string) {
	g.losesResponses.Store(false)
	for range 12 {
		if time.Sleep(5 * time.Second); g.faults() == nil {
			break
		}
	}
	return g.faults()
}

func (g *gym) expectNoFaults(fees int) {
	g.t.Helper()
	if faults := g.settle(); faults != nil || len(g.events()["billed"]) != fees {
		g.t.Errorf("%d fees have the faults %q", len(g.events()["billed"]), faults)
	}
	g.verifyStates()
}

func (g *gym) expectPlan(a auction, parts ...string) {
	g.t.Helper()
	plan := g.plan(a)
	for _, part := range parts {
		if !strings.Contains(plan, part) {
			g.t.Errorf("the plan lacks %q:\n%s", part, plan)
		}
	}
}

func (g *gym) awaitStatus(place int, isWanted func(Status) bool) {
	g.t.Helper()
	g.eventually(func() error {
		status, err := g.instances[place].Load().ops.Component("gym").Status(g.t.Context())
		if err == nil && !isWanted(status) {
			err = fmt.Errorf("the status is %+v", status)
		}
		return err
	})
}
