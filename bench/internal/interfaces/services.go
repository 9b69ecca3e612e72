package interfaces

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/sleep"
)

const (
	pollInterval = 50 * time.Millisecond
	// shopPorts is the number of the shop's services, which listen on the gateway's port and the following ones.
	shopPorts = 9
	shopFlags = " --brokers $kafka --http $http --gateway $gateway --data shop"
)

// startShop starts a shop whose provider does not answer during the run, so that each order keeps a call and a timer.
func (s *site) startShop(context.Context) error {
	if s.Shop == "" {
		return fmt.Errorf("the shop is %w", ErrNotInstalled)
	}
	host, _, _ := net.SplitHostPort(s.node.HTTP) // The node listens there.
	port, err := process.FreePorts(host, s.Port, shopPorts)
	if err != nil {
		return err
	}
	for i, role := range []string{"gateway", "order", "payment"} {
		s.texts[role] = net.JoinHostPort(host, strconv.Itoa(port+i))
	}
	args := strings.Fields(s.expand("up --psp-delay 1h --payment-timeout 1h --log-level error" + shopFlags))
	s.shop, err = process.Start(process.Config{Path: s.Shop, Args: args, Dir: s.node.Dir, Output: s.node.Log, Prefix: "shop | "})
	return err
}

// shop runs a command of that program.
func shop(line string) action {
	return func(s *site, ctx context.Context) error { return s.command(ctx, s.Shop, line+shopFlags) }
}

// await repeats requests until their responses have a text as often as the named count says.
func await(requests action, text, count string) action {
	return func(s *site, ctx context.Context) error {
		for {
			s.responses.Reset()
			err := requests(s, ctx)
			if err == nil && bytes.Count(s.responses.Bytes(), []byte(s.expand(text))) >= s.counts[count] {
				return nil
			}
			if s.shop != nil && !s.shop.Running() {
				return fmt.Errorf("the shop has ended: %w", s.shop.Err())
			}
			if ended := sleep.For(ctx, pollInterval); ended != nil {
				return fmt.Errorf("wait for %s: %w", text, cmp.Or(err, ended))
			}
		}
	}
}

func services() feature {
	const order = `{"customerId":"c$i","lines":[{"sku":"A","quantity":1}],"shipTo":{"name":"Ada","street":"1 Harbour Road","city":"Cork","country":"IE"}}`
	const calls, timers, status = "HTTP: list calls", "HTTP: list timers", "shop: status"
	listCalls := cursors("$payment/ops/calls?limit=1000")
	unreadable := `[{"specversion":"1.0","id":"$i","type":"order.submitted","source":"/services/gateway","data":{"lines":7}}]`
	checkpoints := func(query string) string { return "/v1/topics/~order-checkpoints/records?" + query }
	return feature{"services", steps(
		(*site).startShop, await(get("$gateway/readyz"), "", "one"),
		each("orders", send("POST $gateway/v1/orders", order, "Idempotency-Key: $i")), await(listCalls, `"stream"`, "orders"),
		each("rare", send("POST /v1/topics/order-commands/streams/bad$i", unreadable, anyVersion)),
		await(get("$order/ops/status"), `"parked":$rare,`, "one"),
	), []cell{
		{calls, "orders", listStreams, `"stream"`, listCalls},
		{timers, "orders", listStreams, `"stream"`, cursors("$order/ops/timers?limit=1000")},
		{"HTTP: a page of failing calls", "requests", getTopic, "", often(get("$payment/ops/calls?state=failing"))},
		{"HTTP: no overdue timers", "requests", getTopic, "", often(get("$order/ops/timers?state=overdue"))},
		{"HTTP: status of a service", "requests", getTopic, "", often(get("$order/ops/status"))},
		{"HTTP: metrics of a service", "requests", getTopic, "", often(get("$payment/metrics"))},
		{"HTTP: a page of orders", "requests", getTopic, "", often(get("$gateway/v1/orders?limit=10"))},
		{status, "one", describeTopic, "", shop("status")},
		{"shop: calls", "orders", calls, "psp", shop("calls payment --limit 0")},
		{"shop: calls retry", "orders", calls, "", shop("calls retry payment --all --reason bench --yes")},
		{"shop: timers", "orders", timers, "scheduled", shop("timers order --limit 0")},
		{"shop: timers move", "orders", appendOne, "scheduled", shop("timers move order --all --to +${run}h --reason bench --yes")},
		{"shop: parked list", "rare", timers, "", shop("parked list order")},
		{"shop: parked replay", "rare", appendOne, "", shop("parked replay order")},
		{"console: a service", "requests", getTopic, "", page("/v1/topics/~order-checkpoints", checkpoints("after=end&limit=1"),
			checkpoints("direction=backward&header=stela-instance&limit=1"), checkpoints("time=30s&header=stela-instance&limit=500"))},
		{"console: the parked inputs of a story", "rare", timers, "", get("/console" + checkpoints("direction=backward&text=checkpoint/&limit=500"))},
	}}
}
