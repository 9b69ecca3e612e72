package main

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/shop/audit"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/shop/psp"
	"github.com/stela-db/stela/tests/testcluster"
	"github.com/stela-db/stela/tests/testcluster/testshop"
)

var (
	killOrders = flag.Int("kills.orders", 10_000, "number of orders in TestProcessKills, at least 100")
	killSeed   = flag.Uint64("kills.seed", 0, "seed of the kills in TestProcessKills; 0 draws one")
)

// ordersPerExtraKill sets the number of kills beyond one for each process.
const ordersPerExtraKill = 400

// A fleet is two instances of every service and one payment provider, each in its own process.
type fleet struct {
	t         *testing.T
	cluster   *testcluster.Cluster
	shops     []*testShop // The first one has the provider.
	customers testshop.Customers
}

// Every process is killed while orders arrive. The audit passes, and has the same result after all
// databases were rebuilt from the log and from segment files.
func TestProcessKills(t *testing.T) {
	if testing.Short() {
		t.Skip("runs 16 processes for minutes; part of `make soak`")
	}
	f := newFleet(t)
	first := f.shops[0]
	f.start()
	start := time.Now()
	kills := f.orderAndKill(*killOrders)
	want := f.customers.AwaitEnd(t, first.common()...)
	money := want.Money["EUR"]
	t.Logf("%d orders, %d events and %d kills in %v; outcomes %v; ledger %+v",
		len(want.Orders), want.Events, kills, time.Since(start).Round(time.Second), want.Outcomes, money)
	if len(want.Orders) != *killOrders || want.Outcomes[audit.Cancelled] == 0 || want.Outcomes[audit.OutOfStock] == 0 || money.Refunds == 0 {
		t.Fatal("the run lacks orders, cancellations, shortages or refunds")
	}
	digests := f.digests()

	start = time.Now()
	f.stopServices()
	f.rebuild(digests)
	f.restart(digests, want)
	t.Logf("rebuilt from the log, restarted and audited in %v", time.Since(start).Round(time.Second))

	start = time.Now()
	f.stopServices()
	first.replicated()
	f.cluster.StopAll()
	for node := 1; node <= f.cluster.Size; node++ {
		f.checkAudit(want, "--from-disk", f.cluster.Directory(node))
	}
	f.rebuild(digests, "--from-disk", f.cluster.Directory(1))
	f.restart(digests, want)
	t.Logf("rebuilt from segment files, restarted and audited in %v", time.Since(start).Round(time.Second))

	// Services that had stopped working would also have appended nothing.
	f.customers.Place(t, 20)()
	f.customers.AwaitEnd(t, first.common()...)
}

func newFleet(t *testing.T) *fleet {
	first := newShop(t, 3)
	base := testport.Loopback(testport.Reserve(t, len(shop.Roles())))
	second := &testShop{
		t: t, dir: t.TempDir(), cluster: first.cluster, base: base,
		roles: map[string]*process.Process{}, gateway: gateway.NewClient(base, nil),
	}
	t.Cleanup(second.gateway.Close)
	gateways := []string{first.base, second.base}
	return &fleet{t: t, cluster: first.cluster, shops: []*testShop{first, second}, customers: testshop.Customers{Gateways: gateways, CancelAt: gateways}}
}

// start starts the processes that are not running, and waits until all are ready.
func (f *fleet) start() {
	f.cluster.StartAll()
	if f.shops[0].roles[psp.Name] == nil {
		f.shops[0].up(psp.Name)
	}
	for _, s := range f.shops {
		for _, role := range shop.Roles() {
			if role != psp.Name && s.roles[role] == nil {
				s.roles[role] = s.start("shop", slices.Concat([]string{"up", "--role", role}, testshop.Catalogue(), s.common())...)
			}
		}
	}
	for _, s := range f.shops {
		for role, p := range s.roles {
			s.ready(p, role)
		}
	}
}

func (f *fleet) stopServices() {
	for _, s := range f.shops {
		for _, p := range s.roles {
			testcluster.Stop(f.t, p)
		}
		clear(s.roles)
	}
}

// kills returns a function for each process that sends it SIGKILL.
func (f *fleet) kills() (kills []func()) {
	for node := 1; node <= f.cluster.Size; node++ {
		kills = append(kills, func() { f.cluster.Kill(node) })
	}
	for _, s := range f.shops {
		for _, role := range slices.Sorted(maps.Keys(s.roles)) {
			kills = append(kills, func() {
				if p := s.roles[role]; p != nil {
					s.check(testcluster.Exited(p))
					p.Kill()
					delete(s.roles, role)
				}
			})
		}
	}
	return kills
}

// orderAndKill places the orders in rounds. At a random point of each round it kills two processes
// and starts them again. It returns the number of kills.
func (f *fleet) orderAndKill(orders int) (count int) {
	seed := *killSeed
	if seed == 0 {
		seed = rand.Uint64()
	}
	f.t.Logf("-kills.seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	kills := f.kills()
	rounds := slices.Collect(slices.Chunk(random.Perm(len(kills)), 2))
	for range orders / ordersPerExtraKill / 2 {
		rounds = append(rounds, random.Perm(len(kills))[:2])
	}
	for i, victims := range rounds {
		placed := f.customers.Accepted()
		share := (orders - placed) / (len(rounds) - i)
		wait := f.customers.Place(f.t, share)
		point := placed + 1 + random.IntN(share)
		f.cluster.Eventually("accepted orders", func(context.Context) error {
			if accepted := f.customers.Accepted(); accepted < point {
				return fmt.Errorf("%d of %d", accepted, point)
			}
			return nil
		})
		for _, victim := range victims {
			kills[victim]()
			count++
		}
		f.start()
		if i%4 == 1 { // A busy shop must pass too.
			testshop.Audit(f.t, f.shops[0].common()...)
		}
		wait()
	}
	return count
}

// digests waits until all instances have caught up, and returns the digests that they agree on.
func (f *fleet) digests() map[string]string {
	f.t.Helper()
	for _, s := range f.shops {
		for _, role := range shop.Stateful() {
			service := framework.NewClient(s.address(role), nil)
			f.cluster.Eventually(role+" has caught up", func(ctx context.Context) error {
				status, err := service.Status(ctx)
				if err == nil && (status.LagEvents > 0 || status.Parked > 0) {
					err = fmt.Errorf("the status is %+v", status)
				}
				return err
			})
		}
	}
	first, second := f.shops[0].digests(), f.shops[1].digests()
	if len(first) != len(shop.Stateful()) || !maps.Equal(first, second) {
		f.t.Fatalf("the instances differ:\n%v\n%v", first, second)
	}
	return first
}

// rebuild deletes all databases of the stopped services and rebuilds them. The provider's ledger
// stays, because it stands for the outside world.
func (f *fleet) rebuild(want map[string]string, flags ...string) {
	f.t.Helper()
	for _, s := range f.shops {
		for _, role := range shop.Stateful() {
			s.check(os.RemoveAll(filepath.Join(s.data(), role)))
		}
		if _, problem, status := s.run(append([]string{"rebuild", "--all"}, flags...)...); status != 0 {
			f.t.Fatalf("rebuild %v: %s", flags, problem)
		}
		if got := s.digests(); !maps.Equal(got, want) {
			f.t.Fatalf("rebuild %v:\n got %v\nwant %v", flags, got, want)
		}
	}
}

// restart starts everything, and checks that the services append and charge nothing.
func (f *fleet) restart(digests map[string]string, report audit.Report) {
	f.t.Helper()
	f.start()
	if got := f.digests(); !maps.Equal(got, digests) {
		f.t.Fatalf("after the restart:\n got %v\nwant %v", got, digests)
	}
	f.checkAudit(report)
}

// checkAudit compares whole reports, which include the end offsets and the ledger's totals.
func (f *fleet) checkAudit(want audit.Report, flags ...string) {
	f.t.Helper()
	if got := testshop.Audit(f.t, append(f.shops[0].common(), flags...)...); !reflect.DeepEqual(got, want) {
		got.Orders, want.Orders = nil, nil
		f.t.Fatalf("audit %v:\n got %+v\nwant %+v", flags, got, want)
	}
}
