package framework

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/sleep"
)

// Each of these tests has a reason for which a call that has had its effect could be sent again.

func TestResponseOutlastsItsFailingHandler(t *testing.T) {
	for name, bug := range map[string]func(*Decider) error{
		"error":           buggy,
		"panic":           func(*Decider) error { panic("a bug") },
		"event too large": func(d *Decider) error { return d.Append(deskOutcome{strings.Repeat("x", 2<<20)}) },
	} {
		t.Run(name, func(t *testing.T) {
			withDesk(t, func(g *desk) {
				g.must(g.deploy(0, deskRelease[string]{send: respondsWith("first"), bug: bug}.in(g), false))
				g.command(0, "a", "bill", "march")
				g.command(0, "a", "bill", "april")
				g.awaitStatus(0, func(s Status) bool {
					return s.PendingCalls == 2 && strings.Contains(s.Detail, "the handler fails for 1 calls of charge: correct it")
				})
				time.Sleep(2 * time.Second)
				g.must(g.deploy(0, deskRelease[string]{send: respondsWith("second")}.in(g), false))
				g.expect(2, "march first cancelled=false", "april second cancelled=false")
			})
		})
	}
}

func TestResponseToACancelledCallOutlastsItsFailingHandler(t *testing.T) {
	slow := func(ctx context.Context, _ string) (string, error) { return "ok", sleep.For(ctx, 2*time.Second) }
	for _, cancelAfter := range []time.Duration{time.Second, 3 * time.Second} { // before and after the response
		withDesk(t, func(g *desk) {
			g.must(g.deploy(0, deskRelease[string]{send: slow, bug: buggy}.in(g), false))
			g.command(0, "a", "bill", "march")
			time.Sleep(cancelAfter)
			g.command(0, "a", "cancel", nil)
			time.Sleep(2 * time.Second)
			g.must(g.deploy(0, deskRelease[string]{send: slow}.in(g), true))
			g.expect(1, "march ok cancelled=true")
			g.awaitStatus(0, func(s Status) bool { return s.PendingCalls == 0 })
		})
	}
}

func TestResponseWithoutJSONStaysInMemory(t *testing.T) {
	withDesk(t, func(g *desk) {
		var runs atomic.Int64
		g.must(g.deploy(0, deskRelease[chan int]{send: respondsWith(make(chan int)), bug: func(d *Decider) error {
			if runs.Add(1) < 4 {
				return buggy(d)
			}
			return d.Append(deskOutcome{"paid"})
		}}.in(g), false))
		g.command(0, "a", "bill", "march")
		g.expect(1, "paid")
	})
}

func TestAttemptsInFlightFinish(t *testing.T) {
	slow := deskRelease[string]{send: func(ctx context.Context, _ string) (string, error) {
		return "ok", sleep.For(ctx, 4500*time.Millisecond)
	}}
	for name, change := range map[string]func(*desk){
		"the instance is replaced": func(g *desk) { g.must(g.deploy(0, slow.in(g), true)) },
		"another instance joins":   func(g *desk) { g.must(g.deploy(1, slow.in(g), false)) },
		"the state is replaced": func(g *desk) {
			g.must(g.instances[0].Load().ops.Component("gym").StartRebuild(g.t.Context(), true))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withDesk(t, func(g *desk) {
				g.must(g.deploy(0, slow.in(g), false))
				time.Sleep(5 * time.Second) // The group's first rebalance would delay the next one.
				outcomes := g.billAll(8)
				time.Sleep(100 * time.Millisecond)
				change(g)
				g.expect(8, outcomes...)
				if notes := g.notes(); len(notes) > 0 {
					t.Errorf("nothing has failed, but the log has %q", notes)
				}
			})
		})
	}
}

func TestAttemptsThatIgnoreTheirTimeout(t *testing.T) {
	t.Run("block neither other calls nor a stop", func(t *testing.T) {
		withDesk(t, func(g *desk) {
			never := make(chan struct{})
			defer close(never)
			g.must(g.deploy(0, deskRelease[string]{send: func(_ context.Context, request string) (string, error) {
				if request != "ann" {
					<-never
				}
				return "ok", nil
			}}.in(g), false))
			g.billAll(16)
			g.command(0, "ann", "bill", "ann")
			g.expect(-1, "ann ok cancelled=false")
			g.command(0, "bob", "bill", "bob")
			time.Sleep(time.Second)
			g.stop(0)
		})
	})
	t.Run("still count if they succeed", func(t *testing.T) {
		withDesk(t, func(g *desk) {
			g.must(g.deploy(0, deskRelease[string]{send: func(context.Context, string) (string, error) {
				time.Sleep(7 * time.Second)
				return "ok", nil
			}}.in(g), false))
			g.expect(1, g.billAll(1)...)
		})
	})
}
