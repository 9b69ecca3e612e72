package compat

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop/audit"
	"github.com/stela-db/stela/tests/testcluster/testshop"
)

// withPayments are the releases whose shops with payments in flight are in testdata.
var withPayments = []string{"f516eed6", "06706299"}

// noTimeout keeps the stored orders from timing out, however old the test data is.
const noTimeout = "--payment-timeout=876000h"

// TestOldPayments opens a shop that was killed while it waited for the provider. The audit finds any second charge.
func TestOldPayments(t *testing.T) {
	if *remake {
		remakePayments(t)
		return
	}
	for _, release := range withPayments {
		open := func(t *testing.T) *shopProcess {
			n := newNodes(t, 1)
			unpack(t, "testdata/"+release+"-payments.tar.gz", n.Dir)
			return n.startNodeForShop(built)
		}
		t.Run(release, func(t *testing.T) {
			s := open(t)
			s.start(built, noTimeout)
			want := map[string]audit.Outcome{
				"done": audit.Shipped, "card": audit.Shipped, "silent": audit.Shipped, "pending": audit.Shipped,
				"declined": audit.Declined, "cancelled": audit.Cancelled, "broken": audit.InFlight,
			}
			s.awaitOutcomes(want)
			runProgram(t, s.program, append([]string{"cancel", "broken"}, s.flags()...)...)
			want["broken"] = audit.Cancelled
			s.awaitOutcomes(want)
			s.verify()
		})
		if release != lastWithConditions { // Later releases store each order's timeout.
			continue
		}
		// The timeout ends now if it counts from the placement. The other orders race with theirs, so they may end in any way.
		t.Run(release+" timeout", func(t *testing.T) {
			s := open(t)
			var events []client.Event
			s.nodes.Eventually("the unpaid order", func(ctx context.Context) (err error) {
				events, err = s.nodes.client().Stream(event.OrderEvents, "broken").All(ctx)
				return err
			})
			s.start(built, "--payment-timeout="+max(time.Since(events[0].Time), time.Second).String())
			s.nodes.Eventually("the end of all orders", func(context.Context) error {
				report := testshop.Audit(t, s.flags()...)
				if report.Outcomes[audit.InFlight] > 0 || report.Orders["broken"] != audit.Cancelled || report.Orders["done"] != audit.Shipped {
					return fmt.Errorf("they are %v", report.Orders)
				}
				return nil
			})
			s.verify()
		})
	}
}

func remakePayments(t *testing.T) {
	old, n := testprogram.Previous(t), newNodes(t, 1)
	s := n.startNodeForShop(old)
	testShop := func(args ...string) {
		runProgram(t, filepath.Join(old, "shop"), append(args, s.flags()...)...)
	}
	s.start(old, noTimeout)
	testShop("submit", "--id", "done", "--sku", "A", "--wait")
	s.stop()

	s.start(old, noTimeout, "--psp-delay=1h")
	for id, method := range map[string]string{"card": "card", "silent": "silent", "pending": "pending", "declined": "declined", "broken": "broken", "cancelled": "card"} {
		testShop("submit", "--id", id, "--sku", "A", "--method", method)
		n.awaitPaymentEvents(id, 1)
	}
	testShop("cancel", "cancelled")
	n.awaitPaymentEvents("cancelled", 2)
	s.process.Kill()
	n.StopAll()
	pack(t, n.Dir, "testdata/"+oldRelease+"-payments.tar.gz")
}

// startNodeForShop starts the node, and returns a stopped shop whose files lie beside the node's.
func (n *nodes) startNodeForShop(programs string) *shopProcess {
	n.startAll(programs)
	s := n.newShopProcess()
	s.data = filepath.Join(n.Dir, "shop")
	return s
}

func (n *nodes) awaitPaymentEvents(order string, count int) {
	n.t.Helper()
	stream := n.client().Stream(event.PaymentEvents, order)
	n.Eventually("the payment of "+order, func(ctx context.Context) error {
		events, err := stream.All(ctx)
		if err == nil && len(events) < count {
			err = fmt.Errorf("it has %d of %d events", len(events), count)
		}
		return err
	})
}

func (s *shopProcess) awaitOutcomes(want map[string]audit.Outcome) {
	s.t.Helper()
	s.nodes.Eventually("the outcomes", func(context.Context) error {
		if got := testshop.Audit(s.t, s.flags()...).Orders; !maps.Equal(got, want) {
			return fmt.Errorf("they are %v, want %v", got, want)
		}
		return nil
	})
}
