package main

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/shop/psp"
	"github.com/stela-db/stela/tests/testcluster"
)

// The region with the leaders and with one instance of the services fails while orders arrive. Its node
// goes silent, as behind a broken link, and is restarted later. No accepted order is lost, and the audit passes.
func TestLossOfARegion(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for the clients' timeouts; part of `make long`")
	}
	const eastNode, westNode, orders = 1, 2, 40
	f := newFleet(t)
	west, east, flags := f.shops[0], f.shops[1], f.cluster.Flags
	start := func(node int) {
		f.cluster.Flags = append(slices.Clip(flags), "-c", "broker.rack="+[]string{"east", "west", "north"}[node-1])
		f.cluster.Start(node)
	}
	awaitLeadersInTheEast := func() {
		f.cluster.Eventually("the leaders are in the east", func(ctx context.Context) error {
			return checkLeaders(ctx, f.cluster.HTTP(westNode), eastNode)
		})
	}
	for node := 1; node <= f.cluster.Size; node++ {
		start(node)
	}
	f.cluster.AwaitReady()
	west.stela("cluster", "config", "set", "leader.racks=east", "--brokers", f.cluster.Kafka(westNode))
	west.up(psp.Name)
	west.up(shopRoles()...)
	east.up(shopRoles()...)
	awaitLeadersInTheEast()

	wait := f.customers.Place(t, 3*orders)
	f.cluster.Eventually("the first orders", func(context.Context) error {
		if accepted := f.customers.Accepted(); accepted < orders {
			return fmt.Errorf("%d are accepted", accepted)
		}
		return nil
	})
	f.cluster.Process(eastNode).Signal(syscall.SIGSTOP)
	east.roles[strings.Join(shopRoles(), ",")].Kill()
	wait()
	f.customers.Place(t, orders)()

	f.cluster.Kill(eastNode)
	start(eastNode)
	wait = f.customers.Place(t, orders)
	east.up(shopRoles()...)
	awaitLeadersInTheEast()
	wait()
	f.customers.Place(t, orders)()
	if report := f.customers.AwaitEnd(t, west.common()...); len(report.Orders) != 6*orders {
		t.Errorf("the audit has %d orders, want %d", len(report.Orders), 6*orders)
	}
}

// checkLeaders returns an error unless one node leads all shards.
func checkLeaders(ctx context.Context, address string, node int) error {
	body, err := testcluster.Get(ctx, client.Security{}, address+"/v1/cluster/health")
	if err != nil {
		return err
	}
	var health struct{ Shards []struct{ Leader int } }
	if err := json.Unmarshal(body, &health); err != nil {
		return err
	}
	if len(health.Shards) == 0 || slices.ContainsFunc(health.Shards, func(s struct{ Leader int }) bool { return s.Leader != node }) {
		return fmt.Errorf("the leaders are %v", health.Shards)
	}
	return nil
}
