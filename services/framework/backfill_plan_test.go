package framework

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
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

// laterRelease has no backfill, and differs from the first release in its declarations.
func laterRelease(g *gym) auction { return g.release(gymRelease{version: 2}) }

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
		with, without := bonusRelease(g, ""), laterRelease(g)
		g.must(g.deploy(0, g.release(gymRelease{}), false))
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

func TestRollbackEndsNoBackfill(t *testing.T) {
	for name, rollBack := range map[string]func(g *gym, first auction){
		"in the same directory": func(g *gym, first auction) { g.must(g.deploy(0, first, true)) },
		"built again, with an empty directory": func(g *gym, first auction) {
			first.build = "reverted"
			g.must(g.deploy(0, first, false))
		},
		"followed by a fix of the old code": func(g *gym, first auction) {
			g.must(g.deploy(0, first, true))
			g.must(g.deploy(0, laterRelease(g), true))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withGym(t, func(g *gym) {
				with, first := bonusRelease(g, ""), g.release(gymRelease{})
				g.must(g.deploy(0, first, false))
				g.command(0, "ann", "visit", 0)
				g.must(g.deploy(0, with, true))
				g.expectBonuses("ann")
				g.expectPlan(first, "status 0", "backfill bonus has finished, but does not end")
				rollBack(g, first)
				g.command(0, "bea", "visit", 0)
				g.must(g.deploy(0, with, true))
				g.expectBonuses("ann", "bea")
			})
		})
	}
}

func TestEachStreamOfABackfillHasItsOwnCorrelationID(t *testing.T) {
	withGym(t, func(g *gym) {
		g.must(g.deploy(0, g.release(gymRelease{}), false))
		g.command(0, "ann", "visit", 0)
		g.command(0, "bea", "visit", 0)
		g.must(g.deploy(0, g.release(gymRelease{free: 1, declare: func(c *Entity[gymMember]) {
			later := NewTimer(c, "later", func(d *Decider, _ gymMember, id string) error {
				return d.Append(gymCancelled{id})
			})
			Backfill(c, "bonus", func(d *Decider, _ gymMember) error {
				later.Start(d, d.Now(), d.InputID())
				return nil
			})
		}}), true))
		g.command(0, "new", "visit", 0)
		g.command(0, "newer", "visit", 0)
		g.expectBonuses("backfill:bonus", "backfill:bonus")
		end, err := g.log.EndOffsets(g.t.Context(), "gym")
		g.must(err)
		streams := map[string]string{}
		g.must(g.log.Replay(g.t.Context(), client.ReplayRequest{To: end, Visit: func(r client.Record) error {
			id, _ := r.Header(event.HeaderCorrelation)
			if other, isUsed := streams[string(id)]; isUsed && other != string(r.Key) {
				g.t.Errorf("the streams %s and %s share the correlation id %q", other, r.Key, id)
			}
			streams[string(id)] = string(r.Key)
			return nil
		}}))
	})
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
	draft := &Draft{backfills: takenBackfills{inputs: []*Input{d.backfills[0].input("gym", "a")}}}
	succeed(t, w.confirmBackfills(t.Context(), draft))
	record, err := checkpoints.Entry{Backfill: &checkpoints.Backfill{Name: "bonus", Ended: true}}.Record("gym-checkpoints")
	succeed(t, err)
	w.shared.Apply(record)
	if err := w.confirmBackfills(t.Context(), draft); !errors.Is(err, errConflict) {
		t.Errorf("got %v", err)
	}
}
