package framework

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/services/framework/internal/checkpoints"
)

func TestPlanOfABackfill(t *testing.T) {
	withGym(t, func(g *gym) {
		with := g.release(gymRelease{declare: func(c *Entity[gymMember]) {
			Backfill(c, "count", func(d *Decider, _ gymMember) error {
				if d.Stream() == "b" {
					return errors.New("broken")
				}
				return nil
			})
		}})
		g.must(g.deploy(0, g.release(gymRelease{}), false))
		for _, stream := range []string{"a", "b", "c"} {
			g.command(0, stream, "visit", 0)
		}
		g.expectPlan(with, "status 0", "backfill count is new", "backfill count has streams to go through (3, ")
		g.must(g.deploy(0, with, true))
		g.command(0, "new", "visit", 0)
		g.awaitStatus(0, func(s Status) bool { return s.PendingBackfills == 1 && s.FailingBackfills == 1 })
		g.expectPlan(g.release(gymRelease{}), "status 0", `leaves out the streams that it has not reached (1, as in stream "b")`)
		if plan := g.plan(with); strings.Contains(plan, "is new") {
			g.t.Errorf("the plan of the running release is %s", plan)
		}
	})
}

// bonusRelease has a backfill that fails for one stream.
func bonusRelease(g *gym, failing string) auction {
	return g.release(gymRelease{declare: func(c *Entity[gymMember]) {
		Backfill(c, "bonus", func(d *Decider, _ gymMember) error {
			if d.Stream() == failing {
				return errors.New("broken")
			}
			return d.Append(gymCancelled{d.Stream()})
		})
	}})
}

func (g *gym) expectBonuses(want ...string) {
	g.t.Helper()
	time.Sleep(10 * time.Second)
	var got []string
	for _, e := range g.events()["cancelled"] {
		got = append(got, e.ID)
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		g.t.Errorf("the streams %q have taken the backfill, want %q", got, want)
	}
}

func TestFinishedBackfillStaysFinished(t *testing.T) {
	withGym(t, func(g *gym) {
		with, without := bonusRelease(g, ""), g.release(gymRelease{})
		g.must(g.deploy(0, without, false))
		g.command(0, "old", "visit", 0)
		g.roll(with, false)
		g.expectBonuses("old")
		g.expectPlan(without, "status 0", "backfill bonus has finished, and this release ends it for good")

		// An instance with the backfill is still running, and gets to decide on the new streams.
		g.must(g.deploy(0, without, true))
		for _, stream := range []string{"a", "b", "c", "d"} {
			g.command(0, stream, "visit", 0)
			g.command(1, stream, "visit", 0)
		}
		g.expectBonuses("old")

		g.must(g.deploy(1, without, true))
		g.command(1, "new", "visit", 0)
		g.expectPlan(with, "status 0", "backfill bonus has ended, and does not run again")
		g.roll(with, false)
		g.command(0, "new", "visit", 0)
		g.awaitStatus(0, func(s Status) bool { return s.PendingBackfills == 0 })
		g.expectBonuses("old")
	})
}

func TestRestartOfAnOldInstanceEndsNoBackfill(t *testing.T) {
	withGym(t, func(g *gym) {
		with, without := bonusRelease(g, ""), g.release(gymRelease{})
		g.roll(without, false)
		g.command(0, "old", "visit", 0)
		g.stop(1)
		g.must(g.deploy(0, with, true))
		g.expectBonuses("old")
		g.expectPlan(without, "backfill bonus has finished")

		g.must(g.deploy(1, without, true))
		g.command(1, "late", "visit", 0)
		g.must(g.deploy(1, with, true))
		g.expectBonuses("late", "old")
	})
}

func TestRestartOfASessionEndsNoBackfill(t *testing.T) {
	for _, isRestart := range []bool{false, true} {
		with, without := bonusRelease(&gym{}, "").components(nil)[0].Definition(), (&gym{}).release(gymRelease{}).components(nil)[0].Definition()
		release := &admission{Release: without.declared, recorded: make(chan struct{})}
		if isRestart {
			close(release.recorded)
		}
		l := &sharedLog{env: &env{definition: &without, release: release}, Log: checkpoints.NewLog()}
		for _, entry := range []checkpoints.Entry{{Release: &without.declared}, {Release: &with.declared}, {Backfill: &checkpoints.Backfill{Name: "bonus"}}} {
			record, err := entry.Record("gym-checkpoints")
			succeed(t, err)
			l.Apply(record)
		}
		if ends := slices.ContainsFunc(l.releaseEntries(1, "new"), func(e checkpoints.Entry) bool { return e.Backfill != nil }); ends == isRestart {
			t.Errorf("restart: %t, but the backfill ends: %t", isRestart, ends)
		}
	}
}

func TestStoppedBackfillGoesOn(t *testing.T) {
	withGym(t, func(g *gym) {
		without := g.release(gymRelease{})
		g.must(g.deploy(0, without, false))
		g.command(0, "a", "visit", 0)
		g.command(0, "b", "visit", 0)
		g.must(g.deploy(0, bonusRelease(g, "b"), true))
		g.expectBonuses("a")
		g.must(g.deploy(0, without, true))
		g.command(0, "c", "visit", 0)
		g.expectPlan(bonusRelease(g, ""), "backfill bonus is declared again", "has streams to go through (2, ")
		g.must(g.deploy(0, bonusRelease(g, ""), true))
		g.expectBonuses("a", "b", "c")
	})
}

func TestDraftOfAnEndedBackfillIsDiscarded(t *testing.T) {
	d := bonusRelease(&gym{}, "").components(nil)[0].Definition()
	w := &streamWriter{env: &env{definition: &d}, shared: &sharedLog{Log: checkpoints.NewLog()}}
	draft := &Draft{backfills: takenBackfills{inputs: []*Input{d.backfills[0].input("a")}}}
	succeed(t, w.confirmBackfills(t.Context(), draft))
	record, err := checkpoints.Entry{Backfill: &checkpoints.Backfill{Name: "bonus", Ended: true}}.Record("gym-checkpoints")
	succeed(t, err)
	w.shared.Apply(record)
	if err := w.confirmBackfills(t.Context(), draft); !errors.Is(err, errConflict) {
		t.Errorf("got %v", err)
	}
}
