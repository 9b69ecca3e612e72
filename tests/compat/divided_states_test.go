package compat

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/services/audit"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/tests/testcluster/testshop"
)

// divided are the releases whose divided service states are in testdata.
var divided = []string{"0cf3816c", "7eb40cdb", "f516eed6"}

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
				if said := s.output.String(); strings.Contains(said, "folded again") {
					t.Errorf("%s has given up its state: %s", s.data, said)
				}
				s.verify()
			}
			if diff := cmp.Diff(readLines(t, "testdata/"+release+"-divided.txt"), describeAudit(testshop.Audit(t, shops[0].flags()...))); diff != "" {
				t.Errorf("old release (-), this release (+):\n%s", diff)
			}
		})
	}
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
