package framework

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/web"
)

type (
	tip         struct{ Cents int }
	tipWithNote struct {
		Cents int
		Note  string
	}
	tipWithTag struct {
		Cents int
		Note  string `json:",omitempty"`
	}
	tipWithPointer struct {
		Cents int
		Note  *string
	}
)

func tipping[E any](stream func(string, E) string) auction {
	return auction{call: "-", timer: "-", after: func(c *Entity[invoice]) {
		On(c, "tips", "given", stream, func(d *Decider, _ invoice, _ E) error { return d.Append(payment{}) })
		c.StartAt("tips", "given", time.Time{})
	}}
}

func (h *house) appendForeign(topic, key, eventType, data string) client.AppendResult {
	h.t.Helper()
	h.must(h.log.CreateTopics(h.t.Context(), client.EventStoreTopic(topic, 1)))
	appended, err := h.log.Stream(topic, key).Append(h.t.Context(), client.ExpectAny, client.Event{ID: key, Type: eventType, Source: "/python", Data: []byte(data)})
	h.must(err)
	return appended
}

func (h *house) awaitInvoices(check func(Status) bool) {
	h.t.Helper()
	h.eventually(func() error {
		if status, err := h.instances[0].Load().ops.Component("invoices").Status(h.t.Context()); err != nil || !check(status) {
			return fmt.Errorf("status %+v: %w", status, err)
		}
		return nil
	})
}

func TestInputThatLacksAMemberIsParked(t *testing.T) {
	byNote := func(key string, e tipWithNote) string { return strings.Repeat(key, len(e.Note)) }
	for name, release := range map[string]auction{"by key": tipping[tipWithNote](nil), "by function": tipping(byNote)} {
		t.Run(name, func(t *testing.T) {
			withHouse(t, func(h *house) {
				h.appendForeign("tips", "a", "given", `{"cents":1,"remark":"x"}`)
				h.appendForeign("tips", "b", "given", `{"cents":1,"note":null}`)
				h.appendForeign("tips", "c", "given", `{"cents":0,"note":"x"}`)
				h.must(h.deploy(0, release, false))
				h.awaitInvoices(func(s Status) bool { return s.Parked == 2 && s.Appended == 1 })
				report, err := h.instances[0].Load().ops.Component("invoices").Parked(h.t.Context(), 1)
				if h.must(err); !strings.Contains(report.Records[0].Reason, "lacks Note") {
					h.t.Errorf("parked: %+v", report)
				}
				h.must(h.deploy(0, tipping[tipWithTag](nil), true))
				h.awaitInvoices(func(s Status) bool { return s.Parked == 0 && s.Appended == 2 })
			})
		})
	}
}

func TestPlanOfARequiredMember(t *testing.T) {
	for name, before := range map[string]auction{"added": tipping[tip](nil), "untagged": tipping[tipWithTag](nil), "no pointer": tipping[tipWithPointer](nil)} {
		t.Run(name, func(t *testing.T) {
			withHouse(t, func(h *house) {
				h.appendForeign("tips", "a", "given", `{"Cents":1}`)
				h.must(h.deploy(0, before, false))
				h.awaitInvoices(func(s Status) bool { return s.Appended == 1 })
				h.stop(0)
				if plan := h.plan(tipping[tipWithNote](nil)); !strings.HasSuffix(plan, "status 1\n") || !strings.Contains(plan, "omitempty") {
					h.t.Errorf("without waiting inputs, the plan is %s", plan)
				}
				h.appendForeign("tips", "b", "given", `{"Cents":1}`)
				time.Sleep(time.Second)
				h.appendForeign("tips", "c", "given", `{"Cents":1,"Note":""}`)
				if plan := h.plan(tipping[tipWithNote](nil)); !strings.HasSuffix(plan, "status 1\n") || !strings.Contains(plan, "lack Note") || !strings.Contains(plan, "omitempty") {
					h.t.Errorf("with a waiting input, the plan is %s", plan)
				}
				if plan := h.plan(tipping[tipWithTag](nil)); !strings.HasSuffix(plan, "status 0\n") {
					h.t.Errorf("with the tag, the plan is %s", plan)
				}
			})
		})
	}
}

// The writer has added the member, so its rollback would make the reaction park all new inputs.
func TestMemberThatOlderEventsLackIsOptionalAtFirst(t *testing.T) {
	withGym(t, func(g *gym) {
		g.appendForeign("tips", "a", "given", `{"Cents":1}`)
		time.Sleep(time.Second)
		g.appendForeign("tips", "b", "given", `{"Cents":1,"Note":""}`)
		g.must(g.deploy(0, tipping[nudge](nil), false))
		g.awaitInvoices(func(s Status) bool { return s.Appended == 2 })
		g.stop(0)
		g.expectPlan(tipping[tip](nil), "status 0")
		g.expectPlan(tipping[tipWithNote](nil), "status 1", "lack Note", "omitempty")
		g.must(g.deploy(0, tipping[tipWithTag](nil), true))
		g.expectPlan(tipping[tipWithNote](nil), "status 0", "lack Note, so their writer must not be rolled back")
	})
}

func TestStartChecksOnlyWaitingInputsAndTheNewest(t *testing.T) {
	withGym(t, func(g *gym) {
		g.appendForeign("tips", "a", "given", `{"Cents":1}`)
		g.must(g.deploy(0, tipping[tip](nil), false))
		g.awaitInvoices(func(s Status) bool { return s.Appended == 1 })
		g.expectRejection(tipping[tipWithNote](nil), true, "omitempty")

		g.appendForeign("tips", "b", "given", `{"Cents":1}`)
		time.Sleep(time.Second)
		g.appendForeign("tips", "c", "given", `{"Cents":1,"Note":""}`)
		g.expectRejection(tipping[tipWithNote](nil), true, "omitempty")

		g.must(g.deploy(0, tipping[tip](nil), true))
		g.awaitInvoices(func(s Status) bool { return s.Appended == 2 })
		g.stop(0)
		g.expectPlan(tipping[tipWithNote](nil), "status 1", "lack Note")
		g.must(g.deploy(0, tipping[tipWithNote](nil), true))
	})
}

func TestDroppedInputRejectsNoRelease(t *testing.T) {
	withGym(t, func(g *gym) {
		g.appendForeign("tips", "a", "given", `{"malformed":true}`)
		time.Sleep(time.Second)
		g.appendForeign("tips", "b", "given", `{"Cents":1,"Note":""}`)
		g.must(g.deploy(0, tipping[tip](nil), false))
		g.awaitInvoices(func(s Status) bool { return s.Parked == 1 && s.Appended == 1 })
		g.expectPlan(tipping[tipWithNote](nil), "status 1", "lack Note")
		_, err := g.instances[0].Load().ops.Component("invoices").DropParked(g.t.Context(), ParkedChoice{All: true})
		g.must(err)
		g.expectPlan(tipping[tipWithNote](nil), "status 0")
	})
}

// No tip is stored, so only the writer's declaration shows what its instances append during the rollout.
func TestReactionNeedsAMemberThatTheRunningWriterLacks(t *testing.T) {
	withGym(t, func(g *gym) {
		g.roll(tippingLots[tip, tip](), false)
		g.sell(func() {})
		apart := tippingLots[tip, tipWithNote]()
		apart.arrange = func(all []Component) []Component { return all[1:2] }
		for _, release := range []auction{tippingLots[tipWithNote, tipWithNote](), apart} {
			g.expectPlan(release, "status 1", "the running release of lots", "omitempty")
		}
		g.expectPlan(tippingLots[tipWithTag, tipWithTag](), "status 0")
		g.roll(tippingLots[tipWithNote, tip](), true)
		g.expectPlan(tippingLots[tipWithNote, tipWithNote](), "status 0")
		g.expectPlan(apart, "status 0")
	})
}

// A rollback cannot add a tag, and brings back a writer that has the member.
func TestRollbackToARequiredMember(t *testing.T) {
	withGym(t, func(g *gym) {
		g.must(g.deploy(0, tippingLots[tipWithNote, tipWithNote](), false))
		g.must(g.deploy(0, tippingLots[tip, tip](func(c *Entity[soldLot]) { c.RetireMember("tipped", "Note") }), true))
		g.appendTo("lots", "a", "tipped", `{"Cents":1}`)
		g.awaitInvoices(func(s Status) bool { return s.Appended == 1 })
		g.stop(0)
		g.expectPlan(tippingLots[tipWithNote, tipWithNote](), "status 0")
	})
}

// tippingLots is a release in which the lots declare a tip as W, and the invoices read it as R.
func tippingLots[W, R any](more ...func(*Entity[soldLot])) auction {
	return auction{
		sells: sellingAs("sold", append(more, func(c *Entity[soldLot]) { Event(c, "tipped", func(*soldLot, W) {}) })...),
		after: func(c *Entity[invoice]) {
			On(c, "lots", "tipped", nil, func(d *Decider, _ invoice, _ R) error { return d.Append(payment{}) })
		},
	}
}

func TestPlanNamesAMemberThatItsWriterOmits(t *testing.T) {
	withHouse(t, func(h *house) {
		if plan := h.plan(tippingLots[tipWithTag, tipWithNote]()); !strings.Contains(plan, "leaves out a zero Note") {
			h.t.Errorf("the plan is %s", plan)
		}
	})
}

func TestSkippedEventIsNamed(t *testing.T) {
	withHouse(t, func(h *house) {
		h.must(h.deploy(0, auction{}, false))
		at := h.appendForeign("invoices", "a", "paid", `{}`)
		h.awaitInvoices(func(s Status) bool {
			return strings.Contains(s.Detail, fmt.Sprintf("topic invoices have had no effect, such as partition %d offset 0", at.Partition))
		})
		response, err := h.instances[0].Load().ops.web.Do(h.t.Context(), web.Call{Path: "/metrics"})
		h.must(err)
		if want := fmt.Sprintf(`stela_service_foreign_event_offset{service="invoices",topic="invoices",partition="%d"} 0`, at.Partition); !strings.Contains(string(response.Body), want) {
			h.t.Errorf("the metrics lack %s:\n%s", want, response.Body)
		}
	})
}
