package framework

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

type (
	saleWithFee struct {
		Price, Fee int
		Note       string
	}
	saleOf[T any] struct {
		Price T
		Note  string
	}
	saleInCents struct {
		Cents int
		Note  string
	}
	taggedSale struct {
		Amount int `json:"Price"`
		Note   string
	}
	saleWithNotes struct {
		Price int
		Note  []string
	}
)

// A change is a second release of the auction.
type change struct {
	name    string
	release auction
	// want is a part of the plan. It starts with "!" if the release is rejected, and is then also in its error.
	want string
	// blocksRollback is the event type that the first release cannot read.
	blocksRollback string
}

func changedComponents() []change {
	bids := func(declare func(*Entity[int])) Component {
		c := NewEntity[int]("bids")
		Event(c, "bid", func(*int, nudge) {})
		applyOr(c, declare, nil)
		return c
	}
	renamedLots := func(c *Entity[soldLot]) { c.RenamedFrom("lots"); sellingAs("sold")(c) }
	inTopic := func(topic string) func(*Entity[invoice]) { return func(c *Entity[invoice]) { c.SetTopic(topic, 6) } }
	return []change{
		{"nothing", auction{}, "lots: safe\ninvoices: safe\ntotals: safe\n", ""},
		{"add an entity", auction{arrange: func(all []Component) []Component { return append(all, bids(nil)) }}, "bids: new\n", ""},
		{"remove an entity", auction{arrange: func(all []Component) []Component { return []Component{all[0], all[2]} }}, "lots: safe\ntotals: safe", ""},
		{"replace an entity, declared", auction{arrange: func(all []Component) []Component {
			return []Component{all[0], all[2], bids(func(c *Entity[int]) { c.UnrelatedTo("invoices") })}
		}}, "bids: new", ""},
		{"rename an entity", auction{invoices: "billing"}, `!c.RenamedFrom("invoices")`, ""},
		{"rename an entity but not its topic", auction{invoices: "billing", before: inTopic("invoices")}, `!c.RenamedFrom("invoices")`, ""},
		{"rename both entities", auction{lots: "items", invoices: "billing"}, `!c.RenamedFrom("lots")`, ""},
		{"rename an entity, declared", auction{invoices: "billing", before: func(c *Entity[invoice]) { c.RenamedFrom("invoices") }}, "billing: safe", ""},
		{"rename an entity with readers, declared", auction{lots: "items", sells: renamedLots}, "items: safe", ""},
		{"read a renamed entity by its new name", auction{lots: "items", sells: renamedLots, bills: billing("items", "sold")}, `!read topic "lots"`, ""},
		{"rename a topic", auction{before: inTopic("bills")}, `!c.SetTopic("invoices"`, ""},
		{"rename a read model", auction{totals: "sums"}, "sums: new\n", ""},
		{"rename a read model, declared", auction{totals: "sums", projects: func(m *ReadModel[int]) { m.RenamedFrom("totals"); projecting("sold")(m) }}, "sums: safe\neach instance of a new build folds", ""},
		{"retype a state", auction{arrange: func(all []Component) []Component {
			m := NewReadModel[soldLot]("totals")
			Project(m, "lots", "sold", nil, func(s *soldLot, e soldLot) { *s = e })
			return append(all[:2], m)
		}}, "totals: refold", ""},
		{"raise a version", auction{after: func(c *Entity[invoice]) { c.SetStateVersion(2) }}, "invoices: refold", ""},
	}
}

func changedEvents() []change {
	inCents := func(more ...func(*Entity[soldLot])) auction {
		return auction{sells: selling("sold", func(n int) saleInCents { return saleInCents{Cents: n} }, func(e saleInCents) int { return e.Cents }, more...)}
	}
	withoutNote := func(more ...func(*Entity[soldLot])) auction {
		return auction{sells: selling("sold", func(n int) soldLot { return soldLot{n} }, func(e soldLot) int { return e.Price }, more...)}
	}
	withReaders := func(sells func(*Entity[soldLot])) auction {
		return auction{sells: sells, bills: billing("lots", "sold", "won"), projects: projecting("sold", "won")}
	}
	renamed := sellingAs("won", func(c *Entity[soldLot]) { c.RenameEvent("sold", "won") })
	upcast := selling("won", func(n int) saleWithNotes { return saleWithNotes{Price: n} }, func(e saleWithNotes) int { return e.Price }, func(c *Entity[soldLot]) {
		Upcast(c, "sold", func(e sale) saleWithNotes { return saleWithNotes{e.Price, []string{e.Note}} })
	})
	return []change{
		{"add an event type without appending it", auction{after: func(c *Entity[invoice]) { Event(c, "waived", func(*invoice, sale) {}) }}, "rollback: limited", ""},
		{"rename an event type", auction{sells: sellingAs("won")}, `!c.RenameEvent("sold", "won")`, ""},
		{"rename an event type without its readers", auction{sells: renamed}, `!framework.On(c, "lots", "won", ...)`, ""},
		{"rename an event type, declared", withReaders(renamed), "rollback: limited", "won"},
		{"upcast an event type", withReaders(upcast), "lots: refold", "won"},
		{"remove an event type", auction{arrange: withoutReminders(false)}, `!c.RetireEvent("reminded")`, ""},
		{"remove an event type, declared", auction{arrange: withoutReminders(true)}, "invoices: refold", ""},
		{"add a member", auction{sells: selling("sold", func(n int) saleWithFee { return saleWithFee{Price: n, Fee: 50} }, func(e saleWithFee) int { return e.Price + e.Fee })}, "lots: refold", ""},
		{"remove a member", withoutNote(), `!c.RetireMember("sold", "Note")`, ""},
		{"remove a member, declared", withoutNote(func(c *Entity[soldLot]) { c.RetireMember("sold", "Note") }), "rollback: works", ""},
		{"remove a member that has readers", inCents(func(c *Entity[soldLot]) { c.RetireMember("sold", "Price") }), "!it reads the member Price", ""},
		{"rename a member", inCents(), `!json:"Price"`, ""},
		{"rename a member and raise the version", inCents(func(c *Entity[soldLot]) { c.SetStateVersion(2) }), `!json:"Price"`, ""},
		{"rename a member, declared", auction{sells: selling("sold", func(n int) taggedSale { return taggedSale{Amount: n} }, func(e taggedSale) int { return e.Amount })}, "lots: safe", ""},
		{"widen a member", auction{sells: selling("sold", func(n int) saleOf[float64] { return saleOf[float64]{Price: float64(n)} }, func(e saleOf[float64]) int { return int(e.Price) })}, "lots: refold", ""},
		{"retype a member", auction{sells: selling("sold", func(n int) saleOf[string] { return saleOf[string]{Price: strconv.Itoa(n)} }, func(saleOf[string]) int { return 0 })}, `!framework.Upcast(c, "sold"`, ""},
	}
}

func withoutReminders(isDeclared bool) func([]Component) []Component {
	return func(all []Component) []Component {
		c := NewEntity[invoice]("invoices")
		Event(c, "issued", func(*invoice, soldLot) {})
		Event(c, "paid", func(*invoice, payment) {})
		calls := NewCall(c, "charge", func(context.Context, string, int) (payment, error) { return payment{}, ErrUndecided },
			func(*Decider, invoice, int, payment) error { return nil })
		timers := NewTimer(c, "remind", func(*Decider, invoice, nudge) error { return ErrUndecided })
		billing("lots", "sold")(c, func(d *Decider, _ invoice, e soldLot) error {
			calls.Start(d, e.Price)
			timers.Start(d, d.Now(), nudge{})
			return d.Append(e)
		})
		if isDeclared {
			c.RetireEvent("reminded")
		}
		return []Component{all[0], c, all[2]}
	}
}

func reactingWith[E any](c *Entity[invoice], _ issuer) {
	On(c, "lots", "sold", nil, func(d *Decider, _ invoice, _ E) error { return d.Append(soldLot{}) })
}

func projectingWith[E any](m *ReadModel[int]) { Project(m, "lots", "sold", nil, func(*int, E) {}) }

func changedReads() []change {
	return []change{
		{"add a reaction", auction{bills: billing("lots", "sold", "let")}, "invoices: safe", ""},
		{"remove a reaction", auction{bills: billing("lots")}, "no longer read", ""},
		{"rename the topic of a reaction", auction{bills: billing("sales", "sold")}, `!c.StartAt("sales", "sold"`, ""},
		{"rename the type of a reaction", auction{bills: billing("lots", "won")}, `!lots does not declare`, ""},
		{"rename a member in a reaction", auction{bills: reactingWith[saleInCents]}, `!json:"Price"`, ""},
		{"retype a member in a reaction", auction{bills: reactingWith[saleOf[string]]}, "!Go type for Price", ""},
		{"add a projection", auction{projects: projecting("sold", "let")}, "totals: refold", ""},
		{"project another member", auction{projects: projectingWith[struct{ Note string }]}, "totals: refold", ""},
		{"rename a member in a projection", auction{projects: projectingWith[saleInCents]}, `!json:"Price"`, ""},
		{"retype a member in a projection", auction{projects: projectingWith[saleOf[bool]]}, "!Go type for Price", ""},
	}
}

func changedEffects() []change {
	thank := func(c *Entity[invoice]) {
		NewCall(c, "thank", func(context.Context, string, int) (int, error) { return 0, nil }, func(*Decider, invoice, int, int) error { return nil })
	}
	return []change{
		{"add a call", auction{after: thank}, "call thank is new and applies to no past event", ""},
		{"remove a call", auction{call: "-"}, `!c.RetireCall("charge")`, ""},
		{"retire a call that stays", auction{after: func(c *Entity[invoice]) { c.RetireCall("charge") }}, "!retired but still declared", ""},
		{"rename a call", auction{call: "debit"}, `!c.RenameCall("charge", "debit")`, ""},
		{"rename a call, declared", auction{call: "debit", after: func(c *Entity[invoice]) { c.RenameCall("charge", "debit") }}, "rollback: works", ""},
		{"add a timer", auction{after: func(c *Entity[invoice]) { NewTimer(c, "archive", remind) }}, "invoices: safe", ""},
		{"remove a timer", auction{timer: "-"}, `!c.RetireTimer("remind")`, ""},
		{"rename a timer", auction{timer: "nudge"}, `!c.RenameTimer("remind", "nudge")`, ""},
		{"rename a timer, declared", auction{timer: "nudge", after: func(c *Entity[invoice]) { c.RenameTimer("remind", "nudge") }}, "rollback: works", ""},
	}
}

// TestOrdinaryChanges deploys each change to two instances while lots are sold, and rolls it back.
// Either the change is rejected before any effect, or no effect is repeated and all states equal a rebuild.
// A short run takes two of three changes, each with one kind of disk.
func TestOrdinaryChanges(t *testing.T) {
	for i, c := range allChanges() {
		for j, keepDisks := range []bool{true, false} {
			if testing.Short() && i%3 != j {
				continue
			}
			t.Run(fmt.Sprintf("%s/keepDisks=%t", c.name, keepDisks), func(t *testing.T) {
				withHouse(t, func(h *house) { c.run(h, keepDisks) })
			})
		}
	}
}

func allChanges() []change {
	return slices.Concat(changedComponents(), changedEvents(), changedReads(), changedEffects())
}

func (c change) run(h *house, keepDisks bool) {
	h.roll(auction{}, false)
	want, isRejected := strings.CutPrefix(c.want, "!")
	h.sell(func() {
		if isRejected {
			h.expectRejection(c.release, keepDisks, want)
			h.must(h.deploy(0, auction{}, keepDisks))
			return
		}
		h.roll(c.release, keepDisks)
		h.verifyStates()
		if c.blocksRollback == "" {
			h.roll(auction{}, keepDisks)
			return
		}
		h.expectRejection(auction{}, keepDisks, "stored events have the type "+c.blocksRollback)
		h.must(h.deploy(0, c.release, keepDisks))
	})
	h.verifyEffects()
	h.verifyStates()
}

// expectRejection starts a release twice, as a supervisor would.
func (h *house) expectRejection(a auction, keepDisk bool, want string) {
	h.t.Helper()
	for range 2 {
		if err := h.deploy(0, a, keepDisk); err == nil || !strings.Contains(err.Error(), want) {
			h.t.Fatalf("the release exits with %v, want %q", err, want)
		}
	}
	if ids, err := h.log.TopicIDs(h.t.Context(), "items", "bills", "billing", "billing-checkpoints"); len(ids) > 0 || err != nil {
		h.t.Errorf("the rejected release has created the topics %v: %v", ids, err)
	}
}

func TestPlan(t *testing.T) {
	withHouse(t, func(h *house) {
		h.roll(auction{}, false)
		h.sell(func() {})
		for _, c := range allChanges() {
			want, isRejected := strings.CutPrefix(c.want, "!")
			if plan := h.plan(c.release); !strings.Contains(plan, want) || strings.Contains(plan, "status 1") != isRejected {
				h.t.Errorf("%s: the plan lacks %q:\n%s", c.name, c.want, plan)
			}
		}
		for want, release := range map[string]auction{
			`type "sold" of topic lots lack Fee, which the release reads as zero`: {projects: projectingWith[saleWithFee]},
			`so it would park their streams`:                                      {sells: selling("sold", func(int) sale { return sale{} }, func(sale) int { panic("bug") }, func(c *Entity[soldLot]) { c.SetStateVersion(2) })},
		} {
			if plan := h.plan(release); !strings.Contains(plan, want) || !strings.Contains(plan, fmt.Sprintf("(%d, as in stream", h.sold)) {
				h.t.Errorf("the plan lacks %q for %d events:\n%s", want, h.sold, plan)
			}
		}
		sampled := sharedProgramOf("auction", auction{projects: projectingWith[saleWithFee]}.components(h.charge))
		if plan := h.planOf(sampled, 5); !strings.HasSuffix(plan, "status 0\n") || !strings.Contains(plan, "(at least ") {
			h.t.Errorf("the plan of a sample is %s", plan)
		}
		app := App{Plan: auction{call: "debit"}.components(h.charge)[1].Definition}
		if plan := h.planOf(app.program(), 0); !strings.HasSuffix(plan, "status 1\n") || !strings.Contains(plan, "RenameCall") {
			h.t.Errorf("the plan of an App is %s", plan)
		}
		// A lone entity with a new name is recognized only by its declarations.
		asNew := fmt.Sprintf(`stored events of type "sold" of topic lots may start calls (%d, `, h.sold)
		fromOldest := func(c *Entity[invoice]) { c.StartAt("lots", "sold", time.Time{}) }
		unrelated := func(c *Entity[invoice]) { c.UnrelatedTo("invoices") }
		for _, c := range []change{
			{name: "renamed", want: `c.RenamedFrom("invoices")`},
			{name: "unrelated", release: auction{before: unrelated, after: fromOldest}, want: asNew},
			{name: "another call", release: auction{call: "mail", after: fromOldest}, want: asNew},
			{name: "no reaction", release: auction{bills: billing("lots")}, want: "billing: new\n  no earlier release has had this name\n  it has all event types of entity invoices"},
			{name: "another reaction", release: auction{bills: billing("lots", "let")}, want: `StartAt("lots", "let"`},
		} {
			c.release.invoices, c.release.arrange = "billing", func(all []Component) []Component { return all[1:2] }
			if plan := h.plan(c.release); !strings.Contains(plan, c.want) {
				h.t.Errorf("%s: the plan lacks %q:\n%s", c.name, c.want, plan)
			}
		}
	})
}

func TestUnchangedProgramSkipsTheCheck(t *testing.T) {
	withHouse(t, func(h *house) {
		var folds atomic.Int64
		release := func(version int) auction {
			count := func(e sale) int { folds.Add(1); return e.Price }
			return auction{sells: selling("sold", func(n int) sale { return sale{Price: n} }, count, func(c *Entity[soldLot]) { c.SetStateVersion(version) })}
		}
		h.roll(release(1), false)
		h.sell(func() {})
		h.stop(1)
		for _, c := range []struct {
			version  int
			keepDisk bool
			passes   int
		}{{1, true, 0}, {1, false, 1}, {2, true, 2}, {2, false, 1}} {
			folds.Store(0)
			if h.must(h.deploy(0, release(c.version), c.keepDisk)); folds.Load() != int64(c.passes*h.sold) {
				t.Errorf("%+v: the start has made %d folds for %d events", c, folds.Load(), h.sold)
			}
		}
	})
}

// The reader comes after the writer's release, whose check could not see it.
func TestReaderInAnotherProgramNeedsARetiredMember(t *testing.T) {
	withHouse(t, func(h *house) {
		h.roll(auction{}, false)
		h.sell(func() {})
		reader := func(projects func(*ReadModel[int])) auction {
			return auction{totals: "notes", projects: projects, arrange: func(all []Component) []Component { return all[2:] }}
		}
		if plan := h.plan(reader(projectingWith[sale])); !strings.Contains(plan, "status 0") {
			t.Errorf("while the writer has the member, the plan is\n%s", plan)
		}
		retire := func(c *Entity[soldLot]) { c.RetireMember("sold", "Note") }
		for _, more := range [][]func(*Entity[soldLot]){{retire}, nil} {
			h.roll(auction{sells: selling("sold", func(n int) soldLot { return soldLot{n} }, func(e soldLot) int { return e.Price }, more...)}, true)
			if plan := h.plan(reader(projectingWith[sale])); !strings.Contains(plan, "status 1") || !strings.Contains(plan, "it reads the member Note") {
				t.Errorf("the plan is\n%s", plan)
			}
		}
		type acceptsZero struct {
			Fee  int
			Note string `json:",omitempty"`
		}
		if plan := h.plan(reader(projectingWith[acceptsZero])); !strings.Contains(plan, "status 0") {
			t.Errorf("with the tag, the plan is\n%s", plan)
		}
	})
}
