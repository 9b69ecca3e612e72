package oncall

import (
	"testing"
	"time"

	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/state"
)

// In the index of the timers, a year with five digits would come first and hide all that are due.
func TestMoveNeedsATimeThatSorts(t *testing.T) {
	request := Request{All: true, Reason: "r", To: time.Date(9999, 12, 31, 23, 0, 0, 0, time.FixedZone("", -7200))}
	if request.Check(Move) == nil {
		t.Error("a move into the year 10000 was accepted")
	}
}

func TestMoveTakesTheDurationsOfOtherFlags(t *testing.T) {
	for text, want := range map[string]time.Duration{"now": 0, "+2h30m": 150 * time.Minute, "+2d": 48 * time.Hour, "+1w": 168 * time.Hour} {
		if got, err := parseTime(text, epoch); err != nil || !got.Equal(epoch.Add(want)) {
			t.Errorf("%s is read as %v: %v", text, got, err)
		}
	}
	for _, text := range []string{"2d", "-2d", "+2", "+-2d", "+1mo"} {
		if got, err := parseTime(text, epoch); err == nil {
			t.Errorf("%s is read as %v", text, got)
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
