package compat

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop/audit"
	"github.com/stela-db/stela/tests/testcluster/testshop"
)

// divided are the releases whose divided service states are in testdata.
var divided = []string{"0cf3816c", "7eb40cdb", "f516eed6", "06706299"}

// TestOldDividedStates opens the directories of three instances of the shop, each of which holds only
// some partitions of the orders, payments and shipments.
func TestOldDividedStates(t *testing.T) {
	if *remake {
		remakeDividedStates(t)
		return
	}
	for _, release := range divided {
		t.Run(release, func(t *testing.T) {
			n := newNodes(t, 1)
			unpack(t, "testdata/"+release+"-divided.tar.gz", n.Dir)
			shops := n.startDividedShops(built)
			for _, s := range shops {
				s.verify()
			}
			report := testshop.Audit(t, shops[0].flags()...)
			withoutBackfills := n.withoutBackfills(report.Offsets)
			if slices.Index(divided, release) <= slices.Index(divided, lastWithConditions) { // Later data has them already.
				report.Offsets = withoutBackfills
			}
			if diff := cmp.Diff(readLines(t, "testdata/"+release+"-divided.txt"), describeAudit(report)); diff != "" {
				t.Errorf("old release (-), this release (+):\n%s", diff)
			}
		})
	}
}

// withoutBackfills checks that each order and each payment has taken its backfill once, and returns the end offsets without those records.
func (n *nodes) withoutBackfills(offsets string) string {
	end, err := client.ParseOffsets(offsets)
	must(n.t, "parse the offsets", err)
	taken, to := map[string]int{}, client.Offsets{event.OrderEvents: end[event.OrderEvents], event.PaymentEvents: end[event.PaymentEvents]}
	must(n.t, "read the backfills", n.client().Replay(n.t.Context(), client.ReplayRequest{To: to.Clone(), Visit: func(r client.Record) error {
		count := 0
		if cause, _ := r.Header(event.HeaderCausation); strings.HasPrefix(string(cause), "backfill:") {
			count = 1
		}
		taken[r.Topic+" "+string(r.Key)] += count
		end[r.Topic][r.Partition] -= int64(count)
		return nil
	}}))
	for stream, count := range taken {
		if count != 1 {
			n.t.Errorf("%s has taken its backfill %d times", stream, count)
		}
	}
	return end.String()
}

func remakeDividedStates(t *testing.T) {
	n := newNodes(t, 1)
	shops := n.startDividedShops(testprogram.Previous(t))
	customers := &testshop.Customers{Gateways: []string{shops[0].gateway, shops[1].gateway, shops[2].gateway}}
	customers.Place(t, 40)()
	writeLines(t, "testdata/"+oldRelease+"-divided.txt", describeAudit(customers.AwaitEnd(t, shops[0].flags()...)))
	// If the instances stopped one by one, the last would load all partitions.
	n.StopAll()
	for _, s := range shops {
		s.stop()
	}
	pack(t, n.Dir, "testdata/"+oldRelease+"-divided.tar.gz")
}

// startDividedShops starts a node and three instances, and waits until each partition has two copies.
func (n *nodes) startDividedShops(programs string) (shops []*shopProcess) {
	n.startAll(programs)
	for i := range 3 {
		s := n.newShopProcess()
		s.data, shops = filepath.Join(n.Dir, fmt.Sprint("shop-", i)), append(shops, s)
		s.launch(programs)
	}
	for _, s := range shops {
		s.awaitReady()
		s.await([]string{event.Order, event.Payment, event.Shipping}, "is divided", func(ctx context.Context, address string) error {
			status, err := framework.NewClient(address, nil).Status(ctx)
			if err == nil && (status.OwnedPartitions == 0 || status.HeldPartitions != 2*status.OwnedPartitions) {
				err = fmt.Errorf("the status is %+v", status)
			}
			return err
		})
	}
	return shops
}

func describeAudit(report audit.Report) []string {
	return []string{fmt.Sprint("offsets ", report.Offsets), fmt.Sprint("outcomes ", report.Outcomes), fmt.Sprintf("money %+v", report.Money)}
}
