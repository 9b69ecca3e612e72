package matrix

import (
	"context"
	"slices"
	"time"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/web"
)

func audit() experiment {
	return experiment{"audit", "Questions after kill -9 of everything", `All processes get SIGKILL under load and start again from their directories. The questions are then
asked through the public API about each accepted order to which they apply. An answer counts if it
agrees with what the customer sent and with the provider's ledger, and a time if it lies within the
order's life. The result depends on what a schema records: the plain baselines keep the current row,
and the others also write an audit table. SIGKILL leaves the page cache intact, so this is no test of
a power failure.`, askQuestions}
}

// A record is what a system tells about an order.
type record struct {
	*order
	history []gateway.HistoryEvent
}

// A question is asked about the orders with an expected status, or about all if that is empty.
type question struct {
	text     string
	expected string
	answered func(record) bool
}

var questions = []question{
	{"Who ordered what?", "", func(r record) bool {
		lines, sent := r.view.Lines, r.body.Lines[0]
		return r.view.CustomerID == r.body.CustomerID && len(lines) == 1 && lines[0].SKU == sent.SKU && lines[0].Quantity == sent.Quantity
	}},
	{"When was it submitted?", "", func(r record) bool {
		return r.view.Submitted != nil && between(*r.view.Submitted, r.due, r.due.Add(r.latency))
	}},
	{"How did it end?", "", func(r record) bool { return r.view.Status == r.expected }},
	{"What was charged, under which reference?", api.Shipped, func(r record) bool {
		p := r.view.Payment
		return p != nil && p.Captured != nil && p.Captured.Minor == r.charge.AmountMinor && p.Reference == r.charge.Reference
	}},
	{"Why was it declined?", api.Declined, func(r record) bool {
		return r.view.Payment != nil && r.view.Payment.Declined == declineCode
	}},
	{"Which article was short?", api.Refunded, func(r record) bool {
		sent := r.body.Lines[0]
		return r.view.Stock != nil && slices.Equal(r.view.Stock.Missing, []event.Shortage{{SKU: sent.SKU, Wanted: sent.Quantity}})
	}},
	{"How much was refunded?", api.Refunded, func(r record) bool {
		p := r.view.Payment
		return p != nil && p.Refunded != nil && p.Refunded.Minor == r.charge.RefundedMinor
	}},
	{"When was it paid?", api.Shipped, func(r record) bool { return r.shows(event.PaymentCaptured{}) }},
	{"How long was the money held before the refund?", api.Refunded, func(r record) bool {
		return r.shows(event.PaymentCaptured{}, event.PaymentRefunded{})
	}},
	{"Which steps led to the shipment, and when?", api.Shipped, func(r record) bool {
		return r.shows(event.OrderPlaced{}, event.PaymentCaptured{}, event.StockReserved{}, event.ShipmentDispatched{})
	}},
}

// shows reports whether the history has these steps, at ascending times within the order's life.
func (r record) shows(steps ...event.Event) bool {
	last := r.due
	for _, step := range steps {
		i := slices.IndexFunc(r.history, func(e gateway.HistoryEvent) bool { return e.Type == step.EventType() })
		if i < 0 || r.view.Updated == nil || !between(r.history[i].Time, last, *r.view.Updated) {
			return false
		}
		last = r.history[i].Time
	}
	return true
}

// between allows for a timestamp that was rounded to milliseconds.
func between(t, from, to time.Time) bool {
	return t.After(from.Add(-time.Millisecond)) && t.Before(to.Add(time.Millisecond))
}

func askQuestions(ctx context.Context, r *runner, s *system) (result, error) {
	t, err := s.load(ctx, "customer", r.Rate, wait(r.Phase/3), func(context.Context) error {
		s.all().Kill()
		return nil
	})
	if err != nil {
		return result{}, err
	}
	if err := s.start(ctx); err != nil {
		return result{}, err
	}
	accepted := slices.DeleteFunc(t.orders, func(o *order) bool { return !o.ok })
	if err := s.settle(ctx, accepted); err != nil {
		return result{}, err
	}
	records := make([]record, len(accepted))
	for i, o := range accepted {
		if records[i].order = o; o.view.Status == "" {
			continue
		}
		history := web.Call{Path: "/v1/orders/" + o.id() + "/events", Into: &records[i].history}
		if err := s.await(ctx, func() error { return call(ctx, s.front, history) }); err != nil {
			return result{}, err
		}
	}
	return result{figures: grade(records)}, nil
}

// grade returns the mean share of right answers, followed by that of each question.
func grade(records []record) []figure {
	figures := []figure{headline("questions answered", percent, 0)}
	for _, q := range questions {
		applies := func(r record) bool { return q.expected == "" || q.expected == r.expected }
		share := 100 * count(records, func(r record) bool { return applies(r) && q.answered(r) }) / count(records, applies)
		figures[0].value += share / float64(len(questions))
		figures = append(figures, detail(q.text, percent, share))
	}
	return figures
}
