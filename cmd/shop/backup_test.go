package main

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/services/shop/audit"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/shop/provider"
	"github.com/stela-db/stela/services/shop/psp"
	"github.com/stela-db/stela/tests/testcluster"
	"github.com/stela-db/stela/tests/testcluster/testshop"
)

func TestProcessBackup(t *testing.T) {
	s, scratch := newShop(t, 1), t.TempDir()
	location := filepath.Join(s.dir, "backup")
	t.Setenv("TMPDIR", scratch)
	expect := func(status int, pattern string, args ...string) {
		t.Helper()
		if out, problem, got := s.run(args...); got != status || !regexp.MustCompile(pattern).MatchString(out+problem) {
			t.Errorf("%v: status %d, want %d and %q:\n%s%s", args, got, status, pattern, out, problem)
		}
	}
	expect(2, "give one of them", "rebuild", "--all", "--from-backup", location, "--from-disk", s.dir)
	expect(2, "name the backup with --from-backup", "audit", "--at", "2026-01-01")
	expect(2, "--from-backup", "rebuild", "--all", "--from-backup=")
	expect(1, "stela backup list", "rebuild", "--all", "--from-backup", location)

	s.cluster.StartAll()
	s.up(psp.Name)
	s.up(shopRoles()...)
	createBackup := func() {
		s.stela("backup", "create", location, "--brokers", s.cluster.Kafka(1), "--http", s.cluster.HTTP(1))
	}
	s.orderAndAwait("kept", 1, audit.Shipped)
	createBackup()
	var results []rebuildResult
	s.runQuietly(&results, "rebuild", "--all", "--verify", "--from-backup", location)
	point := results[0].Point
	for _, id := range []string{"lost", "same", "other"} {
		s.orderAndAwait(id, 1, audit.Shipped)
	}
	expect(1, "newer than the backup's point", "rebuild", "order", "--from-backup", location)
	expect(0, `(?s)lost +10.00 EUR +0.00 EUR +refund +the log lacks this order.*ok, 3 after the restore point`, "audit", "--from-backup", location)
	createBackup()

	// The services keep running while their cluster is replaced.
	s.cluster.Kill(1)
	s.check(os.RemoveAll(s.cluster.Directory(1)))
	s.restore(location, s.cluster.Directory(1), "--at", point)
	expect(0, "ok, 3 after the restore point", "audit", "--from-disk", s.cluster.Directory(1))
	s.cluster.StartAll()
	name := strings.Join(shopRoles(), ",")
	testcluster.Eventually(t, "the services exit", func(context.Context) error {
		if s.roles[name].Running() {
			return errors.New("they run")
		}
		return nil
	})
	delete(s.roles, name)
	expect(1, "if the cluster was restored from a backup, delete", "rebuild", "order")

	stale := filepath.Join(s.dir, "stale")
	s.check(os.Mkdir(stale, 0o700))
	for _, role := range rolesWithState() {
		s.check(os.Rename(filepath.Join(s.data(), role), filepath.Join(stale, role)))
	}
	s.runQuietly(&results, "rebuild", "--all", "--from-backup", location, "--at", point)
	s.up(shopRoles()...)
	s.orderAndAwait("same", 1, audit.Shipped)
	s.orderAndAwait("other", 2, audit.Declined)
	s.checkActions(map[string]audit.Action{"lost": audit.Refund, "same": audit.CheckOrder, "other": audit.NoAction})
	_, err := provider.NewClient(s.address(psp.Name), nil).Void(t.Context(), "lost")
	s.check(err)
	s.checkActions(map[string]audit.Action{"lost": audit.NoAction, "same": audit.CheckOrder, "other": audit.NoAction})

	s.orderAndAwait("lost", 1, audit.Declined) // The provider never charges a key that it has voided.

	// An old state is rejected however far the log has grown since.
	testcluster.Stop(t, s.roles[name])
	args := append(append([]string{"up", "--role", "query"}, s.common()...), "--data", stale)
	old, output := testcluster.Run(t, process.Config{Path: binary("shop"), Args: args})
	testcluster.Eventually(t, "the old state is rejected", func(context.Context) error {
		if old.Running() || !regexp.MustCompile("the cluster was restored.*keep psp").MatchString(output.Tail(5)) {
			return errors.New(output.Tail(5))
		}
		return nil
	})
	if left, err := os.ReadDir(scratch); err != nil || len(left) > 0 {
		t.Errorf("temporary files are left: %v, %v", left, err)
	}
}

// runQuietly is like runJSON, but allows the progress lines of a slow machine.
func (s *testShop) runQuietly(into any, args ...string) {
	s.t.Helper()
	out, problem, status := s.run(append(args, "-o", "json")...)
	if status != 0 || json.Unmarshal([]byte(out), into) != nil {
		s.t.Fatalf("shop %v: status %d: %s%s", args, status, out, problem)
	}
}

// orderAndAwait waits until an order has ended and the services have nothing left to do.
func (s *testShop) orderAndAwait(id string, quantity int64, want audit.Outcome) {
	s.t.Helper()
	_, _, err := s.submit(gateway.NewOrder{OrderID: id, CustomerID: "ada", Lines: []gateway.NewLine{{SKU: "A", Quantity: quantity}}}, "")
	s.check(err)
	var before audit.Report
	s.cluster.Eventually(id+" has ended", func(context.Context) error {
		report := testshop.Audit(s.t, s.common()...)
		settled := report.Offsets == before.Offsets && before.Orders[id] == want
		if before = report; !settled {
			return errors.New("it is " + string(report.Orders[id]))
		}
		return nil
	})
}

func (s *testShop) checkActions(want map[string]audit.Action) {
	s.t.Helper()
	got := map[string]audit.Action{}
	for _, p := range testshop.Audit(s.t, s.common()...).AfterRestorePoint {
		got[p.Order] = p.Action
	}
	if !maps.Equal(got, want) {
		s.t.Errorf("got %v, want %v", got, want)
	}
}
