package framework

import (
	"errors"
	"strings"
	"testing"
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
