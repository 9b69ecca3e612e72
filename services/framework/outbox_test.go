package framework

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

var withoutOutbox = gymRelease{calls: []string{}, omitsTimer: true}

func TestPlanOfStartedCalls(t *testing.T) {
	withGym(t, func(g *gym) {
		g.must(g.deploy(0, g.release(withoutOutbox), false))
		g.command(0, "a", "visit", nil)
		g.expectPlan(g.release(gymRelease{}), "gym: safe", "call charge is new and applies to no past event", "rollback: limited",
			"does not declare call charge, so a return would strand", "does not declare timer remind")
		g.must(g.deploy(0, g.release(gymRelease{}), true))
		g.expectPlan(g.release(withoutOutbox), "gym: safe", "status 0")

		g.losesResponses.Store(true)
		for _, stream := range []string{"a", "a", "a", "b"} {
			g.command(0, stream, "visit", 20*time.Second)
		}
		g.command(0, "a", "cancel", 1)
		g.awaitStatus(0, func(s Status) bool { return s.PendingCalls == 3 && strings.Contains(s.Detail, "calls of charge fail") })
		g.expectPlan(g.release(withoutOutbox), "status 1", "call charge is not declared, so the release would strand the pending ones (3, ",
			"timer remind is not declared, so the release would strand the pending ones (4, ", `c.RetireCall("charge")`)
		if err := g.deploy(0, g.release(withoutOutbox), true); err == nil || !strings.Contains(err.Error(), "would strand") {
			g.t.Errorf("the rollback exits with %v", err)
		}

		retired := withoutOutbox
		retired.declare = func(c *Entity[gymMember]) { c.RetireCall("charge"); c.RetireTimer("remind") }
		g.expectPlan(g.release(retired), "status 0", "call charge is retired, so the pending ones are given up (3, ")
		g.must(g.deploy(0, g.release(retired), true))
		g.must(g.deploy(0, g.release(withoutOutbox), true))
		time.Sleep(2 * strandedPeriod)
		g.awaitStatus(0, func(s Status) bool { return s.PendingCalls == 0 && s.Detail == "" })

		renamed := gymRelease{calls: []string{"debit"}, declare: func(c *Entity[gymMember]) { c.RenameCall("charge", "debit") }}
		g.expectPlan(g.release(renamed), "status 0", "call charge is declared again, so the ones that are still pending go on (3, ")
		g.roll(g.release(renamed), false)
		g.expectNoFaults(4)
		g.expectPlan(g.release(withoutOutbox), "status 0")
	})
}

// The check of the second release finds nothing pending, and an instance of the first one then starts some.
func TestStatusNamesStrandedCalls(t *testing.T) {
	withGym(t, func(g *gym) {
		g.must(g.deploy(1, g.release(gymRelease{}), false))
		g.must(g.deploy(0, g.release(withoutOutbox), false))
		g.losesResponses.Store(true)
		g.command(1, "a", "visit", 3*time.Second)
		g.command(1, "a", "visit", time.Minute)
		g.stop(1)
		g.awaitStatus(0, func(s Status) bool {
			return s.PendingCalls == 2 && s.PendingSeconds > 15 && s.FailingTimers == 1 &&
				strings.Contains(s.Detail, "2 calls of charge wait: deploy") && strings.Contains(s.Detail, "2 timers of remind wait")
		})
		g.roll(g.release(gymRelease{}), true)
		g.expectNoFaults(2)
	})
}

// retyped is a release whose call has the request type Q.
func retyped[Q any](sent chan<- Q) gymRelease {
	return gymRelease{calls: []string{}, declare: func(c *Entity[gymMember]) {
		send := func(_ context.Context, _ string, q Q) (bool, error) { sent <- q; return true, nil }
		NewCall(c, "charge", send, func(*Decider, gymMember, Q, bool) error { return nil })
	}}
}

func TestPendingRequestsMustFitTheirType(t *testing.T) {
	type (
		renamed struct {
			ID, Call string
			Amount   int
			At       time.Time
		}
		extended struct {
			gymFee
			Coupon string `json:",omitzero"`
		}
	)
	withGym(t, func(g *gym) {
		lossy, complete := make(chan renamed, 9), make(chan extended, 9)
		g.must(g.deploy(1, g.release(gymRelease{price: 5}), false))
		g.must(g.deploy(0, g.release(retyped(lossy)), false))
		g.losesResponses.Store(true)
		g.command(1, "a", "visit", nil)
		g.must(g.deploy(1, g.release(gymRelease{price: 5}), true))
		g.expectPlan(g.release(retyped(lossy)), "status 1", "the type of call charge would change the values of pending ones (1, ")
		g.expectPlan(g.release(retyped(make(chan int))), "status 1", "would change the values")
		g.expectPlan(g.release(retyped(complete)), "status 0", "cannot start while a pending call charge does not fit")

		g.stop(1)
		g.awaitStatus(0, func(s Status) bool { return strings.Contains(s.Detail, "calls of charge fail") })
		g.must(g.deploy(0, g.release(retyped(complete)), true))
		if q := <-complete; q.Cents != 5 || len(lossy) > 0 {
			g.t.Errorf("the request is %+v, and %d were sent without their amount", q, len(lossy))
		}
	})
}

// An entity that only sends mails has nothing to fold, so it declares no event.
func TestEntityWithCallsNeedsNoEvent(t *testing.T) {
	if d := NewEntity[gymMember]("gym").Definition(); !strings.Contains(fmt.Sprint(d.Validate()), "declare an event with Event") {
		t.Errorf("an entity that can store nothing gets %v", d.Validate())
	}
	withGym(t, func(g *gym) {
		mailer := auction{arrange: func([]Component) []Component {
			c := NewEntity[gymMember]("gym")
			mail := NewCall(c, "mail", g.send, func(*Decider, gymMember, gymFee, bool) error { return nil })
			Command(c, "visit", func(d *Decider, _ gymMember, id string) error { mail.Start(d, gymFee{ID: id}); return nil })
			return []Component{c}
		}}
		g.losesResponses.Store(true)
		g.must(g.deploy(0, mailer, false))
		g.command(0, "a", "visit", "welcome")
		g.must(g.deploy(0, mailer, false))
		g.awaitStatus(0, func(s Status) bool { return s.PendingCalls == 1 })
		g.losesResponses.Store(false)
		g.awaitStatus(0, func(s Status) bool { return s.PendingCalls == 0 })
		if sent := g.sent(); len(sent) != 1 {
			g.t.Errorf("the mails are %v", sent)
		}
	})
}

// The status needs no Read on the service's topic, so it leaves the streams to the lists.
func TestStatusCountsStuckCallsWithoutTheirStreams(t *testing.T) {
	withGym(t, func(g *gym) {
		g.losesResponses.Store(true)
		g.must(g.deploy(0, g.release(gymRelease{}), false))
		g.command(0, "a", "visit", nil)
		g.awaitStatus(0, func(s Status) bool {
			if strings.Contains(s.Detail, `"a"`) {
				g.t.Fatalf("the status names the stream: %s", s.Detail)
			}
			return strings.Contains(s.Detail, "1 calls of charge have no outcome after several attempts")
		})
	})
}

func TestTruncationKeepsStartedCalls(t *testing.T) {
	for _, isDivided := range []bool{false, true} {
		withGym(t, func(g *gym) {
			release := g.release(gymRelease{isDivided: isDivided})
			g.losesResponses.Store(true)
			g.roll(release, false)
			for _, stream := range []string{"a", "a", "b", "c"} {
				g.command(0, stream, "visit", 20*time.Second)
				_, err := g.log.Stream("gym", stream).Truncate(g.t.Context(), client.ExpectAny, client.End)
				g.must(err)
			}
			g.expectPlan(g.release(withoutOutbox), "would strand the pending ones (4, ")
			g.roll(release, false)
			g.command(1, "a", "visit", nil)
			g.expectNoFaults(5)
		})
	}
}

func TestErasureNamesTheCallsThatItEnds(t *testing.T) {
	withGym(t, func(g *gym) {
		g.losesResponses.Store(true)
		g.must(g.deploy(0, g.release(gymRelease{}), false))
		g.command(0, "a", "visit", time.Hour)
		g.command(0, "a", "visit", time.Hour)
		// An attempt that the erasure overtakes would be listed as well.
		g.awaitStatus(0, func(s Status) bool { return s.FailingCalls == 1 })
		_, err := g.log.Stream("gym", "a").Erase(g.t.Context(), client.ExpectAny, 1)
		g.must(err)
		g.awaitStatus(0, func(s Status) bool { return s.Aside == 1 && s.PendingCalls == 0 })
		var rejected any
		_, err = g.instances[0].Load().ops.Component("gym").web.Do(g.t.Context(), web.Call{Path: "/ops/aside", Into: &rejected})
		if !strings.Contains(fmt.Sprint(rejected), "has given up what was pending of call charge, timer remind") {
			g.t.Errorf("the rejected inputs are %v: %v", rejected, err)
		}
		g.expectPlan(g.release(withoutOutbox), "status 0")
		g.must(g.deploy(1, g.release(gymRelease{}), false))
		g.verifyStates()
	})
}

func TestDroppedEventsLeaveTheirCalls(t *testing.T) {
	withGym(t, func(g *gym) {
		g.must(g.deploy(1, g.release(gymRelease{declare: func(c *Entity[gymMember]) {
			Event(c, "unknown", func(*gymMember, struct{}) {})
			Command(c, "confuse", func(d *Decider, _ gymMember, _ struct{}) error { return d.Append(struct{}{}) })
		}}), false))
		g.must(g.deploy(0, g.release(gymRelease{}), false))
		g.losesResponses.Store(true)
		g.command(1, "a", "confuse", nil)
		g.command(1, "a", "visit", 10*time.Second)
		g.stop(1)
		g.awaitStatus(0, func(s Status) bool { return s.Parked >= 4 }) // If the stopped instance has owned the call, its note is a fifth.
		_, err := g.instances[0].Load().ops.Component("gym").DropParked(g.t.Context(), ParkedChoice{Key: "a"})
		g.must(err)
		g.must(g.deploy(1, g.release(gymRelease{}), false))
		g.expectNoFaults(1)
	})
}

func TestCallAfterACancelledOneIsSentAtOnce(t *testing.T) {
	withGym(t, func(g *gym) {
		g.losesResponses.Store(true)
		g.must(g.deploy(0, g.release(gymRelease{}), false))
		g.command(0, "a", "visit", nil)
		g.command(0, "a", "visit", nil)
		g.awaitStatus(0, func(s Status) bool { return strings.Contains(s.Detail, "1 calls of charge have no outcome") })
		before := len(g.sent())
		g.command(0, "a", "cancel", 0)
		if time.Sleep(time.Second); before != 1 || len(g.sent()) != 2 {
			g.t.Errorf("%d calls were sent before the cancellation, and %d after it", before, len(g.sent()))
		}
		g.must(g.deploy(1, g.release(gymRelease{}), false))
		g.expectNoFaults(2)
	})
}

func TestRefusalEndsATimerAndIsListed(t *testing.T) {
	withGym(t, func(g *gym) {
		g.must(g.deploy(0, g.release(gymRelease{declare: func(c *Entity[gymMember]) {
			expire := NewTimer(c, "expire", func(*Decider, gymMember, struct{}) error { return Refuse("too late") })
			Command(c, "join", func(d *Decider, _ gymMember, _ struct{}) error { expire.Start(d, d.Now(), struct{}{}); return nil })
		}}), false))
		g.command(0, "a", "join", nil)
		g.awaitStatus(0, func(s Status) bool { return s.Aside == 1 })
		g.expectPlan(g.release(gymRelease{}), "status 0")
		var last string
		keepLast := func(records []client.Record, _ int64) error {
			for i := range records {
				last = string(records[i].Value)
			}
			return nil
		}
		g.must(g.log.Stream("gym", "a").Replay(g.t.Context(), client.StreamReplay{Current: true, Visit: keepLast}))
		if !strings.Contains(last, `"state":"refused"`) || !strings.Contains(last, "too late") {
			g.t.Errorf("the timer's last record is %s", last)
		}
	})
}

// The loops continue the trace of an intent's cause, and link to that of a timer's input.
// A story follows the correlation id, and a key counts only for one command on one stream.
func TestCommandsWithOneKeyHaveTheirOwnCorrelationIDs(t *testing.T) {
	c, seen := gymRelease{}.component(nil), map[string]bool{}
	for _, stream := range []string{"ann", "bea", "signup"} {
		first, err := c.NewCommand("visit", stream, "signup", nil)
		retry, _ := c.NewCommand("visit", stream, "signup", nil)
		if err != nil || seen[first.Correlation] || retry.Correlation != first.Correlation {
			t.Errorf("%s has the correlation id %q, and its retry %q: %v", stream, first.Correlation, retry.Correlation, err)
		}
		seen[first.Correlation] = true
	}
}

func TestStartsKeepTheTraceOfTheirDecision(t *testing.T) {
	const trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	withGym(t, func(g *gym) {
		c := gymRelease{}.component(g.send)
		core := NewCore(c.Definition(), state.NewScratch())
		in, err := c.NewCommand("visit", "a", "command", nil)
		g.must(err)
		in.TraceParent = trace
		draft, err := core.Decide("a", []Input{{StoredEvent: in}}, time.Now())
		g.must(errors.Join(err, g.deploy(0, g.release(withoutOutbox), false)))
		_, err = g.log.Stream("gym", "a").Append(g.t.Context(), draft.Expected, draft.Events...)
		g.must(err)
		fold := func(records []client.Record, _ int64) error { return core.Fold(records) }
		g.must(g.log.Stream("gym", "a").Replay(g.t.Context(), client.StreamReplay{Current: true, Visit: fold}))
		tx := core.database.Begin()
		defer tx.Discard()
		call, timer := core.definition.effects[0].Pending(tx, "", 1)[0].Cause, slices.Collect(core.Timers(tx))[0]
		if call.TraceParent != trace || call.Correlation != in.ID || timer.TraceParent != trace || timer.Correlation != in.ID {
			g.t.Errorf("the call has the cause %+v, and the timer is %+v", call, timer)
		}
	})
}

// unmark leaves the state of a stopped instance as version 0.6 does.
func (g *gym) unmark(place int) {
	database, err := state.Open(state.Config{FS: g.instances[place].Load().disk, Dir: "data/gym"})
	g.must(err)
	tx := database.Begin()
	shape, isMarked := unmarkShape(tx.Shape())
	if tx.SetShape(shape); !isMarked {
		g.t.Errorf("the shape is %s", shape)
	}
	g.must(errors.Join(tx.Commit(), database.Sync(), database.Close()))
}

func TestStateThatHasSkippedStartsIsFoldedAgain(t *testing.T) {
	old := withoutOutbox
	old.change = skipOutbox
	for _, next := range []gymRelease{{}, withoutOutbox} {
		withGym(t, func(g *gym) {
			g.must(g.deploy(1, g.release(gymRelease{}), false))
			g.must(g.deploy(0, g.release(old), false))
			g.losesResponses.Store(true)
			g.command(1, "a", "visit", 10*time.Second)
			g.command(0, "a", "visit", nil)
			g.stop(1)
			g.stop(0)
			g.unmark(0)
			g.must(g.deploy(0, g.release(next), true))
			g.awaitStatus(0, func(s Status) bool { return s.PendingCalls == 1 })
		})
	}
}

func TestWrongOutboxDeclarations(t *testing.T) {
	send := func(context.Context, string, int) (int, error) { return 0, nil }
	declare := func(c *Entity[gymMember], name string, tune ...func(*Effect)) {
		NewCall(c, name, send, func(*Decider, gymMember, int, int) error { return nil }, tune...)
	}
	for want, mistaken := range map[string]func(*Entity[gymMember]){
		"declared twice":           func(c *Entity[gymMember]) { declare(c, "charge") },
		"belongs to a renamed one": func(c *Entity[gymMember]) { declare(c, "debit"); c.RenameCall("charge", "debit") },
		"only the limits":          func(c *Entity[gymMember]) { declare(c, "debit", func(e *Effect) { e.Name = "other" }) },
	} {
		func() {
			defer func() {
				if cause := fmt.Sprint(recover()); !strings.Contains(cause, want) {
					t.Errorf("the declaration panics with %s, want %s", cause, want)
				}
			}()
			gymRelease{declare: mistaken}.component(nil).Definition()
		}()
	}
}
