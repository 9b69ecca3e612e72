package compat

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/shop/audit"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/tests/testcluster"
	"github.com/stela-db/stela/tests/testcluster/testshop"
)

// TestShopUpgrade runs this tree's services on the old release's databases, beside an old instance that is left
// running, and then the old release on the same directories again. The audit passes after each step, so no customer
// was charged twice. The node keeps the old release throughout.
func TestShopUpgrade(t *testing.T) {
	if testing.Short() {
		t.Skip("needs git and the history; runs in `make ci`")
	}
	old := testprogram.Previous(t)
	n := newNodes(t, 1)
	n.startAll(old)
	upgraded, beside := n.newShopProcess(), n.newShopProcess()
	customers := &testshop.Customers{Gateways: []string{upgraded.gateway}}
	settle := func(step string, shops ...*shopProcess) audit.Report {
		t.Helper()
		report := customers.AwaitEnd(t, upgraded.flags()...)
		t.Logf("%s: outcomes %v; ledger %+v", step, report.Outcomes, report.Money["EUR"])
		for _, s := range shops {
			s.verify()
		}
		return report
	}

	upgraded.start(old)
	customers.Place(t, 40)()
	before := settle("old release", upgraded)
	upgraded.stop()
	checkpoints := upgraded.storedCheckpoints()

	upgraded.start(built)
	n.awaitCheckpoints(checkpoints)
	if after := settle("upgraded", upgraded); after.Events != before.Events || after.Money["EUR"] != before.Money["EUR"] {
		t.Errorf("the upgrade appended or charged: the log went from %d to %d events", before.Events, after.Events)
	}

	// No call or timer is pending, so the old release may return. It takes the orders that are in flight at the next upgrade.
	upgraded.stop()
	upgraded.start(old, "--psp-delay=300ms")
	beside.start(old)
	customers.Gateways, customers.CancelAt = []string{beside.gateway}, []string{beside.gateway}
	customers.Place(t, 100)()
	upgraded.stop()
	upgraded.start(built)
	customers.Gateways = []string{upgraded.gateway, beside.gateway}
	customers.Place(t, 200)()
	if report := settle("side by side", upgraded, beside); report.Outcomes[audit.Cancelled] == 0 {
		t.Error("no order was cancelled")
	}

	beside.stop()
	customers.Gateways, customers.CancelAt = []string{upgraded.gateway}, nil
	customers.Place(t, 20)()
	settle("upgraded again", upgraded)
}

// A shopProcess runs all services of either release on the same ports and directories.
type shopProcess struct {
	nodes         *nodes
	t             *testing.T
	gateway, data string
	program       string
	process       *process.Process
	output        *testcluster.Output
}

func (n *nodes) newShopProcess() *shopProcess {
	return &shopProcess{nodes: n, t: n.t, data: n.t.TempDir(), gateway: testport.Loopback(testport.Reserve(n.t, len(shop.Roles())))}
}

func (s *shopProcess) flags() []string {
	return []string{
		"--brokers", strings.Join(s.nodes.Brokers(), ","), "--http", strings.Join(s.nodes.HTTPAddresses(), ","),
		"--gateway", s.gateway, "--data", s.data,
	}
}

func (s *shopProcess) start(programs string, flags ...string) {
	s.t.Helper()
	s.launch(programs, flags...)
	s.awaitReady()
}

func (s *shopProcess) launch(programs string, flags ...string) {
	s.t.Helper()
	s.program = filepath.Join(programs, "shop")
	s.process, s.output = testcluster.Run(s.t, process.Config{Path: s.program, Args: slices.Concat([]string{"up"}, testshop.Catalogue(), s.flags(), flags)})
}

func (s *shopProcess) awaitReady() {
	s.t.Helper()
	s.await(shop.CoreRoles(), "is ready", func(ctx context.Context, address string) error {
		_, err := testcluster.Get(ctx, client.Security{}, address+"/readyz")
		return err
	})
}

func (s *shopProcess) stop() { testcluster.Stop(s.t, s.process) }

// await waits until a check passes for each of the roles.
func (s *shopProcess) await(roles []string, what string, check func(ctx context.Context, address string) error) {
	s.t.Helper()
	for _, role := range roles {
		address, err := shop.AddressOf(s.gateway, role)
		if err != nil {
			s.t.Fatal(err)
		}
		s.nodes.Eventually(role+" "+what, func(ctx context.Context) error {
			if err := testcluster.Exited(s.process); err != nil {
				s.t.Fatal(err)
			}
			return check(ctx, address)
		})
	}
}

// verify checks that the services understood every event, and that their databases equal a rebuild.
func (s *shopProcess) verify() {
	s.t.Helper()
	s.await(shop.Stateful(), "has caught up", func(ctx context.Context, address string) error {
		status, err := framework.NewClient(address, nil).Status(ctx)
		if status.Parked > 0 {
			s.t.Fatalf("%s has parked events: %+v", s.program, status)
		}
		if err == nil && (status.LagEvents > 0 || status.PendingBackfills != 0) {
			err = fmt.Errorf("the status is %+v", status)
		}
		return err
	})
	args := append([]string{"rebuild", "--all", "--verify", "-o", "json"}, s.flags()...)
	if out, err := exec.CommandContext(s.t.Context(), s.program, args...).CombinedOutput(); err != nil {
		s.t.Fatalf("%s rebuild: %v\n%s", s.program, err, out)
	}
}

// storedCheckpoints returns the input checkpoints in the databases of the stopped services.
func (s *shopProcess) storedCheckpoints() map[string]client.Offsets {
	s.t.Helper()
	checkpoints := map[string]client.Offsets{}
	for _, role := range []string{event.Order, event.Payment, event.Inventory, event.Shipping} {
		database, err := state.Open(shop.Config{Data: s.data}.StateOf(role))
		if err != nil {
			s.t.Fatal(err)
		}
		tx := database.Begin()
		checkpoints[role] = tx.Inputs()
		tx.Discard()
		if err := database.Close(); err != nil || checkpoints[role].Events() == 0 {
			s.t.Fatalf("%s has the checkpoints %q: %v", role, checkpoints[role], err)
		}
	}
	return checkpoints
}

// awaitCheckpoints waits until the log has the checkpoints for every partition of each service.
func (n *nodes) awaitCheckpoints(want map[string]client.Offsets) {
	n.t.Helper()
	log := n.client()
	for _, topic := range event.Topics() {
		stored, hasInputs := want[topic.Writer]
		if !hasInputs {
			continue
		}
		n.Eventually("the checkpoints of "+topic.Writer+" in the log", func(ctx context.Context) error {
			logged, err := loggedCheckpoints(ctx, log, topic.Writer)
			for partition := range topic.Partitions {
				if err == nil && !logged[partition].Includes(stored) {
					err = fmt.Errorf("partition %d is at %q, and the database was at %q", partition, logged[partition], stored)
				}
			}
			return err
		})
	}
}

// loggedCheckpoints returns a service's newest checkpoints, by partition of its own topic.
func loggedCheckpoints(ctx context.Context, log *client.Client, service string) (map[int32]client.Offsets, error) {
	end, err := log.EndOffsets(ctx, service+"-checkpoints")
	if err != nil {
		return nil, err
	}
	logged := map[int32]client.Offsets{}
	err = log.Replay(ctx, client.ReplayRequest{To: end, Visit: func(r client.Record) error {
		var entry struct {
			Partition  int32
			Checkpoint *struct{ Offsets client.Offsets }
		}
		err := json.Unmarshal(r.Value, &entry)
		if entry.Checkpoint != nil { // The topic also has declarations.
			logged[entry.Partition] = entry.Checkpoint.Offsets
		}
		return err
	}})
	return logged, err
}
