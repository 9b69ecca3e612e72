package framework

import (
	"testing"
	"time"
)

// lotsThatTip is a program with only the writer of the tips.
func lotsThatTip[W any]() auction {
	release := tippingLots[W, tip]()
	release.arrange = func(all []Component) []Component { return all[:1] }
	return release
}

// deployReader records a program that reads the tips as R. It borrows the second place, and gives it back
// with its directory.
func deployReader[R any](g *gym) {
	g.t.Helper()
	release := tippingLots[tip, R]()
	release.bills = billing("lots")
	release.arrange = func(all []Component) []Component { return all[1:2] }
	former := g.instances[1].Swap(nil)
	g.must(g.deploy(1, release, false))
	g.stop(1)
	g.instances[1].Store(former)
	time.Sleep(time.Second)
}

func TestRollbackKeepsTheMembersThatOtherProgramsRequire(t *testing.T) {
	const rejection = "invoices in another program reads the member Note"
	old, next := lotsThatTip[tip](), lotsThatTip[tipWithNote]()
	for name, test := range map[string]func(*gym){
		"after the rollout": func(g *gym) {
			g.roll(next, true)
			deployReader[tipWithNote](g)
			g.expectPlan(old, "status 1", rejection)
			g.expectRejection(old, true, rejection)
			g.expectRejection(old, false, rejection)
			deployReader[tipWithTag](g)
			g.must(g.deploy(0, old, false))
		},
		"the reader came first": func(g *gym) {
			deployReader[tipWithNote](g)
			g.expectPlan(next, "status 0", "rollback: rejected", rejection)
			g.roll(next, true)
			g.expectRejection(old, true, rejection)
		},
		"in a directory that has waited for it": func(g *gym) {
			g.must(g.deploy(1, next, false))
			g.stop(0)
			deployReader[tipWithNote](g)
			g.expectRejection(old, true, rejection)
		},
		"an old instance restarts during the rollout": func(g *gym) {
			g.must(g.deploy(0, next, true))
			deployReader[tipWithNote](g)
			g.must(g.deploy(1, old, true))
			g.instances[1].Load().kill()
			g.must(g.deploy(1, old, true))
			g.expectRejection(old, true, rejection)
		},
		"the reader has a pointer": func(g *gym) {
			g.roll(next, true)
			deployReader[tipWithPointer](g)
			g.must(g.deploy(0, old, true))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withGym(t, func(g *gym) {
				g.roll(old, false)
				test(g)
			})
		})
	}
}
