package framework

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/client/personal"
)

func TestRetriesKeepTheirJSON(t *testing.T) {
	type (
		untagged struct {
			gymFee
			Currency string `json:"currency"`
		}
		tagged struct {
			gymFee
			Currency string                `json:"currency,omitzero"`
			Address  struct{ City string } `json:",omitzero"`
		}
		withoutCents struct {
			ID, Call string
			At       time.Time
		}
		omitsCents struct {
			withoutCents
			Cents int `json:",omitzero"`
		}
	)
	withGym(t, func(g *gym) {
		g.must(g.deploy(0, g.release(gymRelease{free: 1, price: -1}), false))
		g.command(0, "a", "visit", nil)
		// None is pending, but the running instance may start one during the rollout.
		g.expectPlan(g.release(retyped(make(chan untagged))), "status 1", "call charge has the new member currency", "`json:\"currency,omitzero\"`")
		g.expectPlan(g.release(retyped(make(chan withoutCents))), "status 0")

		g.losesResponses.Store(true)
		g.command(0, "a", "visit", nil) // The request has "Cents":0.
		g.expectPlan(g.release(retyped(make(chan tagged))), "status 0")
		g.expectPlan(g.release(retyped(make(chan withoutCents))), "status 1", "would change the values of pending ones (1, ")
		g.expectPlan(g.release(retyped(make(chan omitsCents))), "status 1", "would change the values of pending ones (1, ")
	})
}

func TestEncryptedRequestFitsATaggedMember(t *testing.T) {
	type (
		letter struct {
			To personal.Value[string] `personal:"stream"`
		}
		signed struct {
			letter
			From personal.Value[string] `json:",omitzero" personal:"stream"`
		}
	)
	withGym(t, func(g *gym) {
		g.must(g.deploy(0, g.release(gymRelease{calls: []string{}, declare: func(c *Entity[gymMember]) {
			fail := func(context.Context, string, letter) (bool, error) { return false, errors.New("down") }
			charge := NewCall(c, "charge", fail, func(*Decider, gymMember, letter, bool) error { return nil })
			Command(c, "write", func(d *Decider, _ gymMember, _ struct{}) error {
				charge.Start(d, letter{personal.Of("ada@")})
				return nil
			})
		}}), false))
		g.command(0, "a", "write", nil)
		g.expectPlan(g.release(retyped(make(chan signed))), "status 0")
		g.expectPlan(g.release(retyped(make(chan struct{}))), "status 1", "pending ones (1, ")
	})
}

// reminding is a release with a timer whose payload has the type P.
func reminding[P any](payload P) gymRelease {
	return gymRelease{calls: []string{}, omitsTimer: true, declare: func(c *Entity[gymMember]) {
		remind := NewTimer(c, "remind", func(*Decider, gymMember, P) error { return nil })
		Command(c, "plan", func(d *Decider, _ gymMember, _ struct{}) error {
			remind.Start(d, d.Now().Add(time.Hour), payload)
			return nil
		})
	}}
}

func TestRollbackGetsARemedyWithoutCode(t *testing.T) {
	withGym(t, func(g *gym) {
		first, second := g.release(withoutOutbox), g.release(reminding(struct{ Level int }{1}))
		g.must(g.deploy(0, first, false))
		g.must(g.deploy(0, second, true))
		g.must(g.deploy(0, g.release(reminding(struct{ Level, Channel int }{1, 2})), true))
		g.command(0, "a", "plan", nil)
		for _, old := range []auction{first, second} {
			g.expectPlan(old, "status 1", "'timers cancel --name remind'")
		}
		if plan := g.plan(g.release(reminding(struct{ Other string }{}))); !strings.Contains(plan, "status 1") || strings.Contains(plan, "timers cancel") {
			g.t.Errorf("the plan of a new release is %s", plan)
		}
		request := PendingRequest{Name: "remind", Reason: "rollback"}
		_, err := g.instances[0].Load().ops.Component("gym").ChangePending(t.Context(), "cancel", request, func([]PendingItem) error { return nil })
		g.must(err)
		g.must(g.deploy(0, second, true))
	})
}
