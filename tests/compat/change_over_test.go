package compat

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/services/web"
	"github.com/stela-db/stela/tests/testcluster"
)

// lastWithoutOutbox is the last release that has only calls and timers from conditions.
const lastWithoutOutbox = "7eb40cdb"

// TestChangeOverFromConditions follows the steps of the manual, while all calls and timers of both forms stay pending.
func TestChangeOverFromConditions(t *testing.T) {
	if testing.Short() {
		t.Skip("needs git and the history; runs in `make ci`")
	}
	old := buildService(t, "billing", testprogram.Tree(t, lastWithoutOutbox), "before.go")
	young := buildService(t, "billing", ".", "after.go")
	n, charges := newNodes(t, 1), t.TempDir()
	n.startAll(built)
	outage := filepath.Join(charges, "outage")
	if err := os.WriteFile(outage, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	expectPlan := func(step string, parts ...string) {
		t.Helper()
		command := exec.CommandContext(t.Context(), young, "plan", "-b", n.Kafka(1))
		command.Env = append(process.Environment(), "CHANGE="+step)
		plan, _ := command.CombinedOutput() // The text has the verdict.
		if slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(string(plan), part) }) {
			t.Errorf("the plan of step %s lacks one of %q:\n%s", step, parts, plan)
		}
	}
	first, second := n.newAuction(charges), n.newAuction(charges)
	first.start(old, "")
	second.start(old, "")
	first.post("/accounts/a/bill")
	awaitCharges(n, charges, "a1")

	expectPlan("clean", "accounts: rejected", "call charge loses its condition", "timer remind loses its condition")
	expectPlan("prepare", "accounts: refold", "a return would strand")
	first.start(young, "prepare")
	first.post("/accounts/b/bill")
	first.post("/accounts/c/deposit")
	second.post("/accounts/c/bill") // The old instance has passed the record of the deposit.
	second.await("/ops/status?component=accounts", `"parked":0,`)
	second.await("/ops/status?component=accounts", `"foreign":0,`)
	second.start(young, "prepare")

	first.start(young, "switch")
	first.post("/accounts/a/bill")
	second.post("/accounts/d/bill")
	first.post("/accounts/e/bill")
	first.post("/accounts/e/bill")
	first.start(young, "prepare")
	first.post("/accounts/e/bill")
	first.start(young, "switch")
	awaitCharges(n, charges, "a1", "a2", "b1", "c0", "c1", "d1", "e1", "e3")
	expectPlan("clean", "accounts: rejected", "call charge is gone before the change-over has ended, so pending ones would be lost (5, ", "timer remind is gone")

	// The state that the old release has folded now has to do all the work.
	testcluster.Stop(t, first.process)
	if err := os.Remove(outage); err != nil {
		t.Fatal(err)
	}
	second.start(young, "switch")
	for account, months := range map[string][2]string{"a": {"1,2", "1,2"}, "b": {"1", "1"}, "c": {"0,1", "1"}, "d": {"1", "1"}, "e": {"1,2,3", "1,2,3"}} {
		second.await("/accounts/"+account, fmt.Sprintf(`"Paid":[%s],"Reminded":[%s]`, months[0], months[1]))
	}
	second.start(young, "clean")
	second.post("/accounts/b/bill")
	second.await("/accounts/b", `"Paid":[1,2],"Reminded":[1,2]`)
	awaitCharges(n, charges, "a1", "a2", "b1", "b2", "c0", "c1", "d1", "e1", "e2", "e3")
}

// awaitCharges waits until the provider has had exactly one key for each of these accounts and months, and no other.
func awaitCharges(n *nodes, charges string, want ...string) {
	n.t.Helper()
	n.Eventually("the charges", func(context.Context) error {
		files, err := os.ReadDir(charges)
		var got []string
		for _, file := range files {
			if month, _, isCharge := strings.Cut(file.Name(), " "); isCharge {
				got = append(got, month)
			}
		}
		if err == nil && !slices.Equal(got, want) {
			err = fmt.Errorf("they are %v, want %v", got, want)
		}
		return err
	})
}

func (a *auction) post(path string) {
	a.t.Helper()
	caller := web.NewClient(a.address, nil)
	defer caller.Close()
	if _, err := caller.Do(a.t.Context(), web.Call{Method: http.MethodPost, Path: path, Headers: map[string]string{"Idempotency-Key": rand.Text()}}); err != nil {
		a.t.Fatal(err)
	}
}
