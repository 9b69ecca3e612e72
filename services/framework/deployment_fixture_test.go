package framework

import (
	"cmp"
	"context"
	"time"
)

type (
	sale struct {
		Price int
		Note  string
	}
	soldLot struct{ Price int }
	invoice struct{ Due, Issued, Paid, Reminders int }
	payment struct{ Receipt string }
	nudge   struct{}
)

// An auction says how a release differs from the first one of a program in which lots are sold,
// invoices charge for them, and a read model adds up the prices.
type auction struct {
	build string // stands for the executable; "" is that of the test

	lots, invoices, totals string // the components' names
	call, timer            string // "-" leaves it out

	// These replace the declarations about a sale.
	sells    func(*Entity[soldLot])
	bills    func(*Entity[invoice], issuer)
	projects func(*ReadModel[int])
	// These come before and after all other declarations of the invoices.
	before, after func(*Entity[invoice])
	// arrange adds or removes components.
	arrange func([]Component) []Component
}

// selling declares the event of a sale, with the functions that make one and return its price.
func selling[E any](name string, of func(int) E, price func(E) int, more ...func(*Entity[soldLot])) func(*Entity[soldLot]) {
	return func(c *Entity[soldLot]) {
		Event(c, name, func(s *soldLot, e E) { s.Price += price(e) })
		Command(c, "sell", func(d *Decider, _, lot soldLot) error { return d.Append(of(lot.Price)) })
		for _, declare := range more {
			declare(c)
		}
	}
}

func sellingAs(name string, more ...func(*Entity[soldLot])) func(*Entity[soldLot]) {
	return selling(name, func(price int) sale { return sale{price, "as seen"} }, func(e sale) int { return e.Price }, more...)
}

// An issuer decides on a sale. It starts the invoice's call and its timer.
type issuer func(*Decider, invoice, soldLot) error

func billing(topic string, types ...string) func(*Entity[invoice], issuer) {
	return func(c *Entity[invoice], issue issuer) {
		for _, name := range types {
			On(c, topic, name, nil, issue)
		}
	}
}

func projecting(types ...string) func(*ReadModel[int]) {
	return func(m *ReadModel[int]) {
		for _, name := range types {
			Project(m, "lots", name, nil, func(sum *int, e soldLot) { *sum += e.Price })
		}
	}
}

func applyOr[C any](c C, declare, standard func(C)) {
	if declare != nil {
		declare(c)
	} else if standard != nil {
		standard(c)
	}
}

func (a auction) components(charge func(ctx context.Context, key string, price int) (payment, error)) []Component {
	lots := NewEntity[soldLot](cmp.Or(a.lots, "lots"))
	applyOr(lots, a.sells, sellingAs("sold"))

	c := NewEntity[invoice](cmp.Or(a.invoices, "invoices"))
	applyOr(c, a.before, nil)
	Event(c, "issued", func(s *invoice, e soldLot) { s.Due, s.Issued = e.Price, s.Issued+1 })
	Event(c, "paid", func(s *invoice, _ payment) { s.Paid++ })
	Event(c, "reminded", func(s *invoice, _ nudge) { s.Reminders++ })
	var calls *Calls[int]
	if a.call != "-" {
		calls = NewCall(c, cmp.Or(a.call, "charge"), charge, func(d *Decider, _ invoice, _ int, e payment) error { return d.Append(e) })
	}
	var timers *Timers[nudge]
	if a.timer != "-" {
		timers = NewTimer(c, cmp.Or(a.timer, "remind"), remind)
	}
	if a.bills == nil {
		a.bills = billing("lots", "sold")
	}
	a.bills(c, func(d *Decider, _ invoice, e soldLot) error {
		if calls != nil {
			calls.Start(d, e.Price)
		}
		if timers != nil {
			timers.Start(d, d.Now().Add(time.Second), nudge{})
		}
		return d.Append(e)
	})
	applyOr(c, a.after, nil)

	totals := NewReadModel[int](cmp.Or(a.totals, "totals"))
	applyOr(totals, a.projects, projecting("sold"))
	if a.arrange != nil {
		return a.arrange([]Component{lots, c, totals})
	}
	return []Component{lots, c, totals}
}

func remind(d *Decider, _ invoice, e nudge) error { return d.Append(e) }
