package framework

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
)

func (g *gym) appendTo(topic, stream, eventType, data string) {
	g.t.Helper()
	g.commands++
	_, err := g.log.Stream(topic, stream).Append(g.t.Context(), client.ExpectAny,
		client.Event{ID: fmt.Sprint(g.commands), Type: eventType, Source: event.Source(topic), Time: time.Now(), Data: []byte(data)})
	g.must(err)
}

// mailing is a release of the gym that sends a receipt for each event of these types in the topic "payments".
func (g *gym) mailing(start *time.Time, types ...string) auction {
	return g.release(gymRelease{declare: func(c *Entity[gymMember]) {
		receipt := NewCall(c, "receipt", g.send, func(*Decider, gymMember, gymFee, bool) error { return nil })
		for i, name := range types {
			On(c, "payments", name, nil, func(d *Decider, _ gymMember, fee gymFee) error { receipt.Start(d, fee); return nil })
			if start != nil && i == 0 {
				c.StartAt("payments", name, *start)
			}
		}
	}})
}

func (g *gym) expectReceipts(want int) {
	g.t.Helper()
	if time.Sleep(15 * time.Second); len(g.sent()) != want {
		g.t.Errorf("the receipts are %v, want %d", g.sent(), want)
	}
}

func (g *gym) storePayments() {
	g.must(g.log.CreateTopics(g.t.Context(), client.EventStoreTopic("payments", 1)))
	for _, eventType := range []string{"paid", "paid", "paid", "refunded"} {
		g.appendTo("payments", "ann", eventType, `{"ID":"a","Call":"","Cents":1,"At":"2000-01-01T00:00:00Z"}`)
	}
	time.Sleep(time.Second)
}

func TestNewReactionOfADeployedEntityMustSayWhereItStarts(t *testing.T) {
	const skip, take = `c.StartAt("payments", "paid", time.Now())`, `c.StartAt("payments", "paid", time.Time{})`
	withGym(t, func(g *gym) {
		g.must(g.deploy(0, g.mailing(nil), false))
		g.expectPlan(g.mailing(nil, "paid"), "status 0")
		g.storePayments()
		g.expectPlan(g.mailing(nil, "paid"), "status 1", skip, take)
		g.expectRejection(g.mailing(nil, "paid"), true, skip)
		g.expectPlan(g.mailing(new(time.Now()), "paid", "refunded"), "status 1", `c.StartAt("payments", "refunded"`)
		g.expectPlan(g.mailing(&time.Time{}, "paid"), "status 0", "may start calls (3, ")

		g.must(g.deploy(0, g.mailing(new(time.Now()), "paid"), true))
		g.expectReceipts(0)
		g.must(g.deploy(0, g.mailing(nil, "paid"), false))
		g.expectReceipts(0)
	})
}

// besideLots adds the auction's first entity to a release.
func besideLots(release auction) auction {
	return auction{arrange: func(all []Component) []Component { return append(all[:1], release.arrange(nil)...) }}
}

func TestNewEntityOfADeployedProgramMustSayWhereItStarts(t *testing.T) {
	const skip, take = `c.StartAt("payments", "paid", time.Now())`, `c.StartAt("payments", "paid", time.Time{})`
	withGym(t, func(g *gym) {
		g.must(g.deploy(0, auction{arrange: func(all []Component) []Component { return all[:1] }}, false))
		g.expectPlan(besideLots(g.mailing(nil, "paid")), "status 0")
		g.storePayments()
		g.expectPlan(besideLots(g.mailing(nil, "paid")), "status 1", "gym: rejected", skip, take)
		g.expectRejection(besideLots(g.mailing(nil, "paid")), true, skip)
		g.expectRejection(besideLots(g.mailing(nil, "paid")), false, skip)
		g.expectPlan(besideLots(g.mailing(&time.Time{}, "paid")), "status 0", "may start calls (3, ")

		g.must(g.deploy(0, besideLots(g.mailing(new(time.Now()), "paid")), true))
		g.expectReceipts(0)
		g.appendTo("payments", "ann", "paid", `{"ID":"b","Call":"","Cents":1,"At":"2000-01-01T00:00:00Z"}`)
		g.expectReceipts(1)
	})
}

func TestPlanCountsThePastEventsOfAFirstRelease(t *testing.T) {
	withGym(t, func(g *gym) {
		g.storePayments()
		g.expectPlan(g.mailing(&time.Time{}, "paid"), "status 0", "gym: new", "may start calls (3, ")
		g.must(g.deploy(0, g.mailing(nil), false))
		g.command(0, "a", "visit", nil)
		g.expectReceipts(1)
		g.stop(0)
		g.must(g.log.DeleteTopic(g.t.Context(), "gym-checkpoints"))
		g.expectPlan(g.mailing(nil, "paid"), "status 0", "may start calls (3, ")
		g.must(g.deploy(0, g.mailing(nil, "paid"), true))
		g.expectReceipts(4)
	})
}

func TestReleaseThatParksStoredEventsIsRejected(t *testing.T) {
	failing := func(more ...func(*Entity[soldLot])) auction {
		price := func(e sale) int { return e.Price / max(0, e.Price-2) } // It panics for the first two lots.
		return auction{sells: selling("sold", func(n int) sale { return sale{Price: n} }, price, more...)}
	}
	accepting := func(count int) auction { return failing(func(c *Entity[soldLot]) { c.AcceptParkedStreams(count) }) }
	failingView := auction{projects: func(m *ReadModel[int]) {
		Project(m, "lots", "sold", nil, func(sum *int, e sale) { *sum /= e.Price - 1 })
	}}
	withGym(t, func(g *gym) {
		g.must(g.deploy(0, auction{}, false))
		for price := 1; price <= 3; price++ {
			g.appendTo("lots", fmt.Sprint(price), "sold", fmt.Sprintf(`{"Price":%d,"Note":""}`, price))
		}
		// The running release parks these too.
		g.appendTo("lots", "unknown", "stolen", "{}")
		g.appendTo("lots", "malformed", "sold", `"text"`)
		g.expectPlan(auction{}, "status 0")

		g.expectPlan(failing(), "status 1", "lots: rejected", "c.AcceptParkedStreams(2)")
		g.expectPlan(accepting(1), "status 1")
		g.expectPlan(accepting(2), "status 0", "park their streams (2, ")
		g.expectPlan(failingView, "status 1", "totals: rejected")
		g.expectRejection(failing(func(c *Entity[soldLot]) { c.SetStateVersion(2) }), true, "c.AcceptParkedStreams(2)")
		g.expectRejection(failingView, true, "totals: the release cannot fold")
		g.must(g.deploy(0, accepting(2), false))
		g.expectPlan(failing(), "status 0")
	})
}

// dividing is a release whose read model fails on a sale at one price.
func dividing(build string, badPrice int, more ...func(*ReadModel[int])) auction {
	return auction{build: build, projects: func(m *ReadModel[int]) {
		Project(m, "lots", "sold", nil, func(sum *int, e sale) { *sum /= e.Price - badPrice })
		for _, declare := range more {
			declare(m)
		}
	}}
}

func TestStreamsThatAreParkedAlreadyBlockNoRelease(t *testing.T) {
	withIndex := func(m *ReadModel[int]) { Index(m, "by-sum", func(sum int) (string, int) { return "all", sum }) }
	withGym(t, func(g *gym) {
		g.must(g.deploy(0, dividing("bug", 1), false))
		g.appendTo("lots", "a", "sold", `{"Price":1,"Note":""}`)
		g.appendTo("lots", "b", "sold", `{"Price":2,"Note":""}`)
		time.Sleep(5 * time.Second)
		g.expectPlan(dividing("next", 1), "status 0", "park their streams (1, ")
		g.expectPlan(dividing("next", 1, withIndex), "status 0")
		g.expectPlan(dividing("other bug", 2), "status 1", "c.AcceptParkedStreams(1)")

		// The record of the replaced instance stays in the log, and must not excuse the bug's return.
		g.must(g.deploy(0, dividing("fix", 0, withIndex), false))
		time.Sleep(5 * time.Second)
		g.expectPlan(dividing("relapse", 1, withIndex), "status 1")

		// A new build with the first release's declarations cannot be told from a rollback, which must be able to start.
		g.expectPlan(dividing("second try", 2), "status 1", "c.AcceptParkedStreams(1)")
		g.expectPlan(dividing("bug", 1), "status 1", "park their streams (1, ")
		g.must(g.deploy(0, dividing("bug", 1), true))
	})
}

func TestPlanCountsTheInputsOfAReactionThatReturns(t *testing.T) {
	for name, c := range map[string]struct {
		first, between []string
		missed         int // the inputs that it catches up on
	}{
		"its topic was not read":           {[]string{"paid"}, nil, 2},
		"it has its own checkpoints":       {[]string{"refunded"}, []string{"refunded"}, 2},
		"shared checkpoints have moved on": {[]string{"paid", "refunded"}, []string{"refunded"}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withGym(t, func(g *gym) {
				g.must(g.deploy(0, g.mailing(nil, c.first...), false))
				g.must(g.deploy(0, g.mailing(nil, "paid", "refunded"), true))
				g.storePayments()
				g.expectReceipts(4)
				g.must(g.deploy(0, g.mailing(nil, c.between...), true))
				for range 2 {
					g.appendTo("payments", "ann", "paid", `{"ID":"a","Call":"","Cents":1,"At":"2000-01-01T00:00:00Z"}`)
				}
				g.expectReceipts(4)
				plan := g.plan(g.mailing(nil, "paid", "refunded"))
				if !strings.Contains(plan, "status 0") || strings.Count(plan, "may start calls") != min(c.missed, 1) || c.missed > 0 && !strings.Contains(plan, "may start calls (2, ") {
					t.Errorf("with %d inputs to catch up on, the plan is\n%s", c.missed, plan)
				}
				g.must(g.deploy(0, g.mailing(nil, "paid", "refunded"), true))
				g.expectReceipts(4 + c.missed)
			})
		})
	}
}

func TestReadModelOnATopicWithARetentionIsRejected(t *testing.T) {
	const accept = `m.AcceptRetention("sales")`
	view := func(declare func(*ReadModel[int]), topics ...string) auction {
		m := NewReadModel[int]("turnover")
		for _, topic := range topics {
			Project(m, topic, "sold", nil, func(sum *int, e soldLot) { *sum += e.Price })
		}
		applyOr(m, declare, nil)
		return auction{arrange: func([]Component) []Component { return []Component{m} }}
	}
	withGym(t, func(g *gym) {
		create := func(name string, configs map[string]string) {
			g.must(g.log.CreateTopics(g.t.Context(), client.Topic{Name: name, Partitions: 1, Configs: configs}))
		}
		// The topic appears only after the check of the first start.
		time.AfterFunc(5*time.Second, func() { create("sales", nil) })
		if err := g.deploy(0, view(nil, "sales"), false); err == nil || !strings.Contains(err.Error(), accept) {
			g.t.Fatalf("the read model exits with %v", err)
		}
		g.expectRejection(view(nil, "sales"), true, accept)
		create("sized", map[string]string{"retention.ms": "-1", "retention.bytes": "1000000000"})
		create("kept", map[string]string{"retention.ms": "-1"})
		create("compacted", map[string]string{"cleanup.policy": "compact"})
		g.expectPlan(view(nil, "sized"), "status 1", "topic sized has a retention")
		g.expectPlan(view(nil, "compacted"), "status 1", "topic compacted is compacted")
		g.must(g.deploy(0, view(nil, "kept"), true))
		g.expectPlan(view(nil, "kept", "sales"), "status 1", accept)
		g.must(g.deploy(0, view(func(m *ReadModel[int]) { m.AcceptRetention("sales") }, "kept", "sales"), true))
		g.expectPlan(view(nil, "sales"), "status 0", "topic sales has a retention")
	})
}
