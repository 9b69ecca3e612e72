package compat

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/services/web"
)

// lastWithConditions is the last release that can derive calls and timers from conditions.
const lastWithConditions = "f516eed6"

// TestChangeOverFromConditions follows the upgrade step: a service changes over on 0.7, while all calls and timers
// of both forms stay pending, and then retires its conditions.
func TestChangeOverFromConditions(t *testing.T) {
	if testing.Short() {
		t.Skip("needs git and the history; runs in `make soak`")
	}
	tree := testprogram.Tree(t, lastWithConditions)
	old, bridge := buildService(t, "billing", tree, "before.go", "conditions.go"), buildService(t, "billing", tree, "after.go", "conditions.go")
	young := buildService(t, "billing", ".", "after.go", "retired.go")
	n, charges := newNodes(t, 1), t.TempDir()
	n.startAll(built)
	outage := filepath.Join(charges, "outage")
	if err := os.WriteFile(outage, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	first, second := n.newAuction(charges), n.newAuction(charges)
	first.start(old, "")
	second.start(old, "")
	first.post("/accounts/a/bill")
	awaitCharges(n, charges, "a1")

	first.expectRejection(young, "clean", "Replace conditions", `c.RetireCall("charge")`, `c.RetireTimer("remind")`)
	first.start(bridge, "prepare")
	second.start(bridge, "prepare")
	first.post("/accounts/b/bill")
	first.start(bridge, "switch")
	first.post("/accounts/a/bill")
	awaitCharges(n, charges, "a1", "a2", "b1")
	n.expectPlan(young, "CHANGE=clean", first.data, "accounts: rejected", `c.RetireCall("charge")`, `c.RetireTimer("remind")`)
	// The step lets the plan of 0.7 say when nothing is pending under the conditions.
	n.expectPlan(bridge, "CHANGE=clean", first.data, "accounts: rejected", "pending ones would be lost (2, ")

	if err := os.Remove(outage); err != nil {
		t.Fatal(err)
	}
	second.start(bridge, "switch")
	second.await("/accounts/a", `"Paid":[1,2],"Reminded":[1,2]`)
	second.await("/accounts/b", `"Paid":[1],"Reminded":[1]`)
	n.expectPlan(bridge, "CHANGE=clean", first.data, "accounts: refold")

	n.expectPlan(young, "CHANGE=retire", first.data, "accounts: refold", "the condition of call charge is retired")
	first.start(young, "retire")
	first.post("/accounts/b/bill")
	second.post("/accounts/a/bill")
	second.start(young, "clean") // The lines are needed only once.
	second.await("/accounts/a", `"Paid":[1,2,3],"Reminded":[1,2,3]`)
	second.await("/accounts/b", `"Paid":[1,2],"Reminded":[1,2]`)
	awaitCharges(n, charges, "a1", "a2", "a3", "b1", "b2")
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
