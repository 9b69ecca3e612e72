package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/parse"
	"github.com/stela-db/stela/internal/retry"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/web"
)

type submit struct {
	*globalFlags

	skus       []string
	quantities []int64
	customer   string
	id         string
	key        string
	method     string
	shipTo     string
	wait       bool
}

func newSubmit(g *globalFlags) *cobra.Command {
	s := &submit{globalFlags: g}
	cmd := &cobra.Command{
		Use:   "submit",
		Short: "Place an order",
		Long: `Place an order and print its id. The command returns once the order is in the
log, before the services have processed it. Repeating the command with the same
--key or --id places the order only once.`,
		Example: `  shop submit --sku BOOK --qty 2
  shop submit --sku BOOK --sku LAMP --qty 1 --qty 3 --customer ada --wait
  shop submit --id 9827 --sku A --method declined
  shop submit --sku BOOK --customer ada --ship-to "12 Mill Lane, Cork"`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return s.run(cmd) },
	}
	flags := cmd.Flags()
	flags.StringSliceVar(&s.skus, "sku", nil, "the `article` to order; repeat for more order lines")
	flags.Int64SliceVar(&s.quantities, "qty", nil, "the `quantity` for the corresponding --sku (default 1)")
	flags.StringVar(&s.customer, "customer", "me", "`customer` of the order")
	flags.StringVar(&s.id, "id", "", "the order's `id` (default derived from customer and key)")
	flags.StringVar(&s.key, "key", "", "idempotency `key` (default a new one)")
	flags.StringVar(&s.method, "method", "card", "`payment method`; a name that begins with \"declined\" makes the payment fail")
	flags.StringVar(&s.shipTo, "ship-to", "", "delivery address, as `text` or a JSON object; it is stored encrypted")
	flags.BoolVar(&s.wait, "wait", false, "wait up to 30 s until the order is final, and show it")
	return cmd
}

func (s *submit) run(cmd *cobra.Command) error {
	if len(s.skus) == 0 {
		return command.Usagef("no article; give --sku")
	}
	if len(s.quantities) > len(s.skus) {
		return command.Usagef("%d --qty for %d --sku; give one of each per line", len(s.quantities), len(s.skus))
	}
	shipTo, err := parseAddress(s.shipTo)
	if err != nil {
		return err
	}
	order := gateway.NewOrder{OrderID: s.id, CustomerID: s.customer, PaymentMethod: s.method, ShipTo: shipTo}
	for i, sku := range s.skus {
		line := gateway.NewLine{SKU: sku, Quantity: 1}
		if i < len(s.quantities) {
			line.Quantity = s.quantities[i]
		}
		order.Lines = append(order.Lines, line)
	}
	if s.key == "" && s.id == "" {
		s.key = uuid.NewString()
	}
	var accepted gateway.Accepted
	var token string
	err = s.callGateway(cmd, func(ctx context.Context, c *gateway.Client) (err error) {
		accepted, token, err = c.Submit(ctx, order, s.key)
		return s.explainUnknown(err)
	})
	if err != nil {
		return err
	}
	if s.wait {
		_, err = s.show(cmd, accepted.OrderID, gateway.GetOptions{Token: token, Until: api.Shipped, Wait: api.MaxWait})
		return err
	}
	t := &command.Table{Header: []string{"ORDER", "STATUS"}}
	t.Add(accepted.OrderID, accepted.Status)
	return s.print(accepted, t)
}

// explainUnknown says how to retry an order that may have been placed. The same command would get a
// new key and place a second order.
func (s *submit) explainUnknown(err error) error {
	var dial *net.OpError
	problem, responded := errors.AsType[*web.Problem](err)
	switch {
	case err == nil, errors.As(err, &dial) && dial.Op == "dial":
		return err
	case responded && (problem.Status < http.StatusInternalServerError || problem.Type == gateway.ProblemNotStored):
		return err
	case responded:
		cause, _, _ := strings.Cut(cmp.Or(problem.Detail, problem.Title), ";") // The rest is advice for HTTP clients.
		err = errors.New(cause)
	case errors.As(err, new(*tls.CertificateVerificationError)), errors.As(err, new(tls.RecordHeaderError)):
		return err // The handshake failed, so the request was not sent.
	}
	same := fmt.Sprintf("--key %q", s.key)
	if s.id != "" {
		same = "--id " + s.id
	}
	return command.WithHint(err, "the order may have been placed: repeat the command with %s, which places it once", same)
}

// unavailableRetryInterval is the time between attempts to read an order while the services are starting.
const unavailableRetryInterval = 250 * time.Millisecond

// show prints an order. It returns an error if the order has not reached the requested status.
func (g *globalFlags) show(cmd *cobra.Command, id string, look gateway.GetOptions) (api.View, error) {
	var view api.View
	err := g.callGatewayWithin(cmd, look.Wait+responseTimeout, func(ctx context.Context, c *gateway.Client) error {
		return retry.For(ctx, look.Wait, unavailableRetryInterval, func() (final bool, err error) {
			view, err = c.Order(ctx, id, look)
			problem, ok := errors.AsType[*web.Problem](err)
			return !ok || problem.Status != http.StatusServiceUnavailable || look.Until == "", err
		})
	})
	if err == nil {
		err = g.print(view, orderTable(view))
	}
	if err == nil && look.Until != "" && view.Status != look.Until && !api.IsFinal(view.Status) {
		err = command.WithHint(fmt.Errorf("order %s is %s after %s", id, view.Status, look.Wait),
			"continue to wait with 'shop get %s --until %s --wait %s'; 'shop status' says what is slow", id, look.Until, api.MaxWait)
	}
	return view, err
}

// parseAddress returns the JSON object for the value of --ship-to.
func parseAddress(text string) (json.RawMessage, error) {
	switch text = strings.TrimSpace(text); {
	case text != "" && text[0] != '{':
		return json.Marshal(map[string]string{"address": text})
	case text != "" && !json.Valid([]byte(text)):
		return nil, command.Usagef("--ship-to starts with { but is not JSON; check its quotes, or give plain text")
	}
	return json.RawMessage(text), nil
}

func formatAddress(v api.View) string {
	var fields map[string]string
	switch {
	case v.HasAddress && v.ShipTo == nil:
		return "(hidden: needs Read on topic " + event.OrderKeys + ")"
	case string(v.ShipTo) == gateway.AddressForgotten:
		return "(forgotten)"
	case string(v.ShipTo) == gateway.AddressUnavailable:
		return "(unavailable: the gateway cannot read the address or its key)"
	case json.Unmarshal(v.ShipTo, &fields) == nil && len(fields) == 1 && fields["address"] != "":
		return fields["address"]
	}
	return string(v.ShipTo)
}

func orderTable(v api.View) *command.Table {
	t := &command.Table{}
	row := func(name, value string) {
		if value != "" {
			t.Add(name, value)
		}
	}
	money := func(m *api.Money) string {
		if m == nil {
			return ""
		}
		return event.FormatMinor(m.Minor, m.Currency)
	}
	row("order", v.OrderID)
	row("status", v.Status)
	row("reason", v.Reason)
	row("customer", v.CustomerID)
	row("ship to", formatAddress(v))
	for _, line := range v.Lines {
		row("line", strings.TrimSpace(fmt.Sprintf("%d × %s  %s", line.Quantity, line.SKU, money(line.UnitPrice))))
	}
	row("total", money(v.Total))
	if p := v.Payment; p != nil {
		row("captured", money(p.Captured))
		row("refunded", money(p.Refunded))
	}
	if s := v.Stock; s != nil {
		row("stock", s.State+" in "+s.Warehouse)
		for _, m := range s.Missing {
			row("missing", fmt.Sprintf("%s: %d ordered, %d available", m.SKU, m.Wanted, m.Available))
		}
	}
	if s := v.Shipment; s != nil {
		row("shipment", strings.Join(slices.DeleteFunc([]string{s.State, s.Carrier, s.TrackingNo}, func(part string) bool { return part == "" }), " "))
	}
	if v.Submitted != nil {
		row("submitted", v.Submitted.Local().Format("2006-01-02 15:04:05.000"))
	}
	if v.Updated != nil {
		row("updated", v.Updated.Local().Format("2006-01-02 15:04:05.000"))
	}
	return t
}

func newGet(g *globalFlags) *cobra.Command {
	var at string
	var version int64
	var until string
	var outside bool
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "get ORDER",
		Short: "Show an order, now or at an earlier time",
		Example: `  shop get 9827
  shop get 9827 --until SHIPPED --wait 10s
  shop get 9827 --at 2026-11-22T10:00:00Z
  shop get 9827 --version 1`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			look := gateway.GetOptions{Until: until, Wait: wait, Version: version, Outside: outside}
			if at != "" {
				var err error
				if look.At, err = parse.PastTime(at, time.Now()); err != nil {
					return command.Usagef("--at: %w", err)
				}
			}
			if until != "" && !slices.Contains(api.Statuses(), until) {
				return command.Usagef("--until is %q; use one of %s", until, strings.Join(api.Statuses(), ", "))
			}
			if wait < 0 || wait > api.MaxWait {
				return command.Usagef("--wait is %s; use at most %s", wait, api.MaxWait)
			}
			_, err := g.show(cmd, args[0], look)
			return err
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&at, "at", "", "show the order as of this `time`: "+command.TimeHelp)
	flags.Int64Var(&version, "version", 0, "show the order as it was after its first `n` events in order-events")
	flags.StringVar(&until, "until", "", "wait until the order reaches this `status` or a final one")
	flags.BoolVar(&outside, "outside", false, "if a Kafka client's order took the id of a submitted one, show the Kafka client's")
	flags.DurationVar(&wait, "wait", 2*time.Second, "how long to wait for --until, at most 30s")
	return cmd
}

func newHistory(g *globalFlags) *cobra.Command {
	return &cobra.Command{
		Use:   "history ORDER",
		Short: "Show all events of an order, read from the log by key",
		Long: `Show an order's events from all services, with causes before effects. The events
are read directly from their streams in the log.`,
		Example: `  shop history 9827
  shop history 9827 -o json`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			var events []gateway.HistoryEvent
			var warning string
			err := g.callGateway(cmd, func(ctx context.Context, c *gateway.Client) (err error) {
				events, warning, err = c.History(ctx, args[0])
				return err
			})
			if err != nil {
				return err
			}
			if warning != "" {
				fmt.Fprintf(g.Err, "shop: %s; check 'shop status' and try again\n", command.OneLine(warning))
			}
			t := &command.Table{Header: []string{"TIME", "TOPIC", "VERSION", "EVENT", "CAUSED BY", "REASON"}}
			types := map[string]string{}
			for _, e := range events {
				types[e.ID] = e.Type
				cause := types[e.Causation]
				if e.Causation == e.ID {
					cause = ""
				}
				var why struct{ Reason, Code string }
				_ = json.Unmarshal(e.Data, &why) // A foreign record may hold anything.
				t.Add(e.Time.Local().Format("15:04:05.000"), e.Topic, e.Sequence, e.Type, cause, cmp.Or(why.Reason, why.Code, "-"))
			}
			return g.print(events, t)
		},
	}
}
