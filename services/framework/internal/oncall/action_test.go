package oncall

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

// In the index of the timers, a year with five digits would come first and hide all that are due.
func TestMoveNeedsATimeThatSorts(t *testing.T) {
	request := Request{All: true, Reason: "r", To: time.Date(9999, 12, 31, 23, 0, 0, 0, time.FixedZone("", -7200))}
	if request.Check(Move) == nil {
		t.Error("a move into the year 10000 was accepted")
	}
}

func TestDelayCountsFromTheDueTimeOrFromNow(t *testing.T) {
	const day = 24 * time.Hour
	for _, test := range []struct {
		text      string
		due, want time.Duration
	}{
		{"now", day, 0},
		{"+2h30m", -day, 150 * time.Minute},
		{"+2d", 21 * day, 23 * day},
		{"+1w", 0, 7 * day},
		{"2030-01-02T00:00:00Z", 21 * day, day},
	} {
		request := Request{All: true, Reason: "r"}
		var err error
		request.To, request.By, err = parseTarget(test.text, epoch)
		got := request.target(&Item{Due: epoch.Add(test.due)}, epoch).Sub(epoch)
		if err = errors.Join(err, request.Check(Move)); err != nil || got != test.want {
			t.Errorf("%s moves a timer from %v to %v: %v", test.text, test.due, got, err)
		}
	}
	for _, text := range []string{"2d", "-2d", "+2", "+-2d", "+1mo"} {
		if to, by, err := parseTarget(text, epoch); err == nil {
			t.Errorf("%s is read as %v and %q", text, to, by)
		}
	}
	for _, by := range []string{"", "-2d", "soon"} {
		if (&Request{All: true, Reason: "r", By: by}).Check(Move) == nil {
			t.Errorf("a move by %q was accepted", by)
		}
	}
}

func TestInterruptedMoveSaysHowToContinue(t *testing.T) {
	for answered, want := range []string{"may have moved", "after 1 changes: context canceled; continue with --after p"} {
		service := Client{Do: func(_ context.Context, call web.Call) error {
			result, ok := call.Into.(*Result)
			if !ok || answered == 0 {
				return context.Canceled
			}
			answered--
			result.Changed, result.Next = 1, "p"
			return nil
		}}
		request := Request{All: true, By: "48h"}
		result, err := service.Act(t.Context(), Move, request, func([]Item) error { return nil })
		err = result.Interruption(&request, err)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q in it", err, want)
		}
	}
}

func TestStepDecidesOnTheCurrentState(t *testing.T) {
	tx, name := state.NewScratch().Begin(), namesOf(Timers, "t")[0]
	apply(tx, "s", outbox.Change{Op: outbox.Start, Effect: "t", Key: "k", Due: new(epoch.In(time.FixedZone("", 3600)))})
	step := Step{verb: Move, name: name, item: &Item{Stream: "s", Key: "k"}, request: &Request{State: overdue, To: epoch.Add(time.Hour)}}
	changes := step.Decide(tx, epoch)
	if len(changes) != 2 || changes[1].Due.Format(time.RFC3339) != "2030-01-01T02:00:00+01:00" {
		t.Fatalf("the move has not kept the timer's offset: %+v", changes)
	}
	apply(tx, "s", changes...)
	if step.verb = Cancel; step.Decide(tx, epoch) != nil || step.skipped != "its state is now scheduled" {
		t.Errorf("a timer that is no longer overdue: %q", step.skipped)
	}
	if apply(tx, "s", outbox.Change{Op: outbox.End, Effect: "t", Key: "k"}); step.Decide(tx, epoch) != nil || step.skipped != "it has ended" {
		t.Errorf("a timer that has fired: %q", step.skipped)
	}
}
