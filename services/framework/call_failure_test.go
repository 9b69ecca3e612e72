package framework

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
)

func appendsFailures(c *Entity[int], charge *Calls[string]) {
	OnFailure(c, charge, func(d *Decider, _ int, request string, f Failure) error {
		return d.Append(deskOutcome{fmt.Sprintf("%s %s %q acted=%v", request, f.Cause, f.Error, f.MayHaveActed)})
	})
}

// failsByRequest returns a provider whose errors the requests name.
func failsByRequest() func(context.Context, string) (string, error) {
	var wasDown atomic.Bool
	return func(_ context.Context, request string) (string, error) {
		switch {
		case request == "down", request == "flaky" && !wasDown.Swap(true):
			return "", errors.New("reset")
		case request == "invalid", request == "flaky":
			return "", fmt.Errorf("charge: %w", Permanent(errors.New("no such card")))
		case request == "forgotten":
			return "", personal.ErrForgotten
		}
		return "ok", nil
	}
}

func TestFailureReachesItsHandler(t *testing.T) {
	withDesk(t, func(g *desk) {
		g.must(g.deploy(0, deskRelease[string]{send: failsByRequest(), declare: appendsFailures}.in(g), false))
		g.awaitStatus(0, func(s Status) bool { return s.OwnedPartitions == 2 })
		for _, request := range []string{"invalid", "flaky", "forgotten", "valid"} {
			g.command(0, "a", "bill", request)
		}
		g.expect(5, `invalid permanent "charge: no such card" acted=false`, `flaky permanent "charge: no such card" acted=true`,
			`forgotten forgotten "the person was forgotten" acted=false`, "valid ok cancelled=false")
		g.must(g.deploy(1, deskRelease[string]{send: failsByRequest(), declare: appendsFailures}.in(g), false))
		g.verifyStates()
	})
}

func TestCallIsGivenUpCountingFromItsStart(t *testing.T) {
	withDesk(t, func(g *desk) {
		release := deskRelease[string]{send: failsByRequest(), declare: appendsFailures, tune: func(e *Effect) { e.GiveUpAfter = 20 * time.Second }}
		g.must(g.deploy(0, release.in(g), false))
		g.awaitStatus(0, func(s Status) bool { return s.OwnedPartitions == 2 })
		g.command(0, "a", "bill", "down")
		g.command(0, "a", "bill", "valid")
		time.Sleep(10 * time.Second)
		g.stop(0)
		time.Sleep(10 * time.Second)
		before := len(g.attempts())
		g.must(g.deploy(0, release.in(g), false))
		g.expect(before, `down expired "reset" acted=true`, `valid expired "" acted=false`)
		g.command(0, "b", "bill", "down")
		g.expect(-1, `down expired "reset" acted=true`, `valid expired "" acted=false`, `down expired "reset" acted=true`)
	})
}

func TestFailureWaitsForAHandler(t *testing.T) {
	withDesk(t, func(g *desk) {
		g.must(g.deploy(0, deskRelease[string]{send: failsByRequest()}.in(g), false))
		g.awaitStatus(0, func(s Status) bool { return s.OwnedPartitions == 2 })
		g.command(0, "a", "bill", "forgotten")
		g.command(0, "a", "bill", "valid")
		g.expect(2, "valid ok cancelled=false")
		g.awaitStatus(0, func(s Status) bool {
			return s.PendingCalls == 1 && s.FailingCalls == 1 && s.PendingSeconds > 0 && strings.Contains(s.Detail, "declare one with OnFailure")
		})
		g.must(g.deploy(0, deskRelease[string]{send: failsByRequest(), declare: func(c *Entity[int], charge *Calls[string]) {
			OnFailure(c, charge, func(d *Decider, _ int, _ string, _ Failure) error { return buggy(d) })
		}}.in(g), true))
		g.awaitStatus(0, func(s Status) bool { return strings.Contains(s.Detail, "the handler fails") })
		g.must(g.deploy(0, deskRelease[string]{send: failsByRequest(), declare: appendsFailures}.in(g), true))
		g.expect(2, "valid ok cancelled=false", `forgotten forgotten "the person was forgotten" acted=false`)
	})
}

func TestResponseThatTheLogCannotKeepBecomesAFailure(t *testing.T) {
	type hidden struct{ ok bool }
	for name, response := range map[string]any{"hidden fields": hidden{true}, "dynamic type": deskOutcome{"ok"}, "too large": strings.Repeat("x", 2<<20)} {
		t.Run(name, func(t *testing.T) {
			withDesk(t, func(g *desk) {
				g.must(g.deploy(0, deskRelease[any]{send: respondsWith(response), bug: buggy}.in(g), false))
				g.command(0, "a", "bill", "march")
				g.awaitStatus(0, func(s Status) bool { return s.FailingCalls == 1 })
				g.must(g.deploy(0, deskRelease[any]{send: respondsWith(response), declare: appendsFailures}.in(g), true))
				g.expect(1, `march response-lost "" acted=true`)
			})
		})
	}
}

func TestFailingCallLeavesFewNotes(t *testing.T) {
	withDesk(t, func(g *desk) {
		var attempts atomic.Int64
		release := deskRelease[string]{send: func(_ context.Context, request string) (string, error) {
			switch request {
			case "varying":
				return "", fmt.Errorf("request %d has failed", attempts.Add(1))
			case "undecided":
				return "", ErrUndecided
			}
			return "", errors.New("reset")
		}}
		g.must(g.deploy(0, release.in(g), false))
		for _, request := range []string{"varying", "undecided", "steady"} {
			g.command(0, request, "bill", request)
		}
		time.Sleep(40 * time.Second)
		g.must(g.deploy(0, release.in(g), false))
		g.awaitStatus(0, func(s Status) bool { return s.FailingCalls == 2 && s.PendingSeconds >= 40 })
		time.Sleep(time.Second)
		count := func(text string) int { return len(g.stored("stela.call.started", text)) }
		if count(`"attempts":1,"error":"reset"`) != 1 || count("reset") != 1 || count("has failed") != 3 || count("no outcome") != 0 {
			t.Errorf("the notes are %q", g.notes())
		}
	})
}

func TestRefusedResponseStaysInTheLog(t *testing.T) {
	withDesk(t, func(g *desk) {
		g.must(g.deploy(0, deskRelease[string]{send: respondsWith("receipt"), bug: func(*Decider) error { return Refuse("closed") }}.in(g), false))
		g.command(0, "a", "bill", "march")
		g.awaitStatus(0, func(s Status) bool { return s.DiscardedCalls == 1 && s.PendingCalls == 0 })
		if notes := g.notes(); len(notes) != 1 || !strings.Contains(notes[0], `"handlerError":"closed","response":"receipt"`) {
			t.Errorf("the notes are %q", notes)
		}
	})
}

func TestErasureRemovesKeptResponses(t *testing.T) {
	withDesk(t, func(g *desk) {
		release := deskRelease[string]{send: respondsWith("receipt"), bug: buggy}
		g.must(g.deploy(0, release.in(g), false))
		g.command(0, "a", "bill", "march")
		g.awaitStatus(0, func(s Status) bool { return s.FailingCalls == 1 })
		g.command(0, "a", "cancel", nil)
		g.command(0, "a", "bill", "april")
		g.awaitStatus(0, func(s Status) bool { return s.PendingCalls == 2 })
		_, err := g.log.Stream("gym", "a").Erase(g.t.Context(), client.ExpectAny, 1)
		g.must(err)
		g.awaitStatus(0, func(s Status) bool { return s.PendingCalls == 0 && s.DiscardedCalls == 1 })
		g.must(g.deploy(1, release.in(g), false))
		g.verifyStates()
	})
}
