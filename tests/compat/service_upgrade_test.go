package compat

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/services/web"
	"github.com/stela-db/stela/tests/testcluster"
)

// TestServiceUpgrade compiles one program with both releases of the framework. The new one must keep
// the old one's state, run beside it, and notice a refactoring that comes with the upgrade.
func TestServiceUpgrade(t *testing.T) {
	if testing.Short() {
		t.Skip("needs git and the history; runs in `make ci`")
	}
	old, young := buildAuction(t, testprogram.Tree(t, oldRelease)), buildAuction(t, ".")
	n, charges := newNodes(t, 1), t.TempDir()
	n.startAll(built)
	first, second := n.newAuction(charges), n.newAuction(charges)
	first.start(old, "")
	first.sell("vase", `{"Price":1}`)

	n.expectPlan(young, "CHANGE=", first.data, "lots: safe\ninvoices: safe\n", "rollback: works\n")
	for change, remedy := range map[string]string{"billing": "RenamedFrom", "won": "RenameEvent", "cents": `json:"Price"`} {
		first.expectRejection(young, change, remedy)
	}
	first.start(young, "")
	if said := first.output.Tail(100); strings.Contains(said, "folded again") {
		t.Errorf("the unchanged program has given up its state: %s", said)
	}

	// The old release starts on the new records, and folds an event without its added member.
	second.start(old, "")
	second.sell("clock", `{"Price":2}`)
	first.sell("lamp", `{"Price":3}`)
	second.await("/invoices/lamp", `"Paid":1`)
	first.start(young, "fee")
	first.sell("chair", `{"Price":100,"Fee":50}`)
	second.await("/lots/chair", `{"Price":100}`)
	second.start(young, "fee")
	second.await("/lots/chair", `{"Price":150}`)
	first.start(old, "")
	first.await("/lots/chair", `{"Price":100}`)
	if keys, err := os.ReadDir(charges); len(keys) != 4 {
		t.Errorf("four sales were charged under %d keys: %v", len(keys), err)
	}
}

// TestServiceUpgradeSkipsARelease opens the state of 0.4, which records its conditions only in its directory.
func TestServiceUpgradeSkipsARelease(t *testing.T) {
	if testing.Short() {
		t.Skip("needs git and the history; runs in `make soak`")
	}
	old, young := buildService(t, "auction", testprogram.Tree(t, "a22db31"), "conditions.go"), buildAuction(t, ".")
	n, charges := newNodes(t, 1), t.TempDir()
	n.startAll(built)
	a := n.newAuction(charges)
	a.start(old, "")
	a.sell("vase", `{"Price":1}`)
	a.expectRejection(young, "", `c.RetireCall("charge")`)
	a.start(young, "retire")
	a.sell("clock", `{"Price":2}`)
	a.await("/invoices/vase", `{"Due":1,"Paid":1}`)
	if keys, err := os.ReadDir(charges); len(keys) != 2 {
		t.Errorf("two sales were charged under %d keys: %v", len(keys), err)
	}
}

func buildAuction(t *testing.T, tree string) string {
	t.Helper()
	return buildService(t, "auction", tree, "explicit.go")
}

// buildService compiles a program of testdata with the framework in a source tree. files are those besides main.go.
func buildService(t *testing.T, name, tree string, files ...string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/"+name)); err != nil {
		t.Fatal(err)
	}
	program := filepath.Join(dir, name)
	build := exec.CommandContext(t.Context(), "go", "build", "-trimpath", "-tags=grpcnotrace,minimal", "-o", program, filepath.Join(dir, "main.go"))
	for _, file := range files {
		build.Args = append(build.Args, filepath.Join(dir, file))
	}
	build.Dir, build.Env = tree, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build %s in %s: %v\n%s", name, tree, err, out)
	}
	return program
}

// An auction is an instance that keeps its address and directory from one release to the next.
type auction struct {
	*nodes
	address, data, charges string
	process                *process.Process
	output                 *testcluster.Output
}

func (n *nodes) newAuction(charges string) *auction {
	return &auction{nodes: n, address: testport.Loopback(testport.Reserve(n.t, 1)), data: n.t.TempDir(), charges: charges}
}

func (a *auction) launch(program, change string) {
	if a.process != nil && a.process.Running() {
		testcluster.Stop(a.t, a.process)
	}
	a.process, a.output = testcluster.Run(a.t, process.Config{
		Path: program, Args: []string{"--brokers", a.Kafka(1), "--http", a.HTTP(1), "--listen", a.address, "--data", a.data},
		Env: append(process.Environment(), "CHANGE="+change, "CHARGES="+a.charges),
	})
}

func (a *auction) start(program, change string) {
	a.t.Helper()
	a.launch(program, change)
	a.await("/readyz", "ready")
}

func (a *auction) expectRejection(program, change string, parts ...string) {
	a.t.Helper()
	a.launch(program, change)
	a.awaitExit(a.process, a.output, parts...)
}

// awaitExit waits until a program has exited, and has said all parts.
func (n *nodes) awaitExit(p *process.Process, output *testcluster.Output, parts ...string) {
	n.t.Helper()
	n.Eventually(fmt.Sprint("an exit with ", parts), func(context.Context) error {
		if said := output.Tail(5); p.Running() || !containsAll(said, parts) {
			return fmt.Errorf("the program has said: %s", said)
		}
		return nil
	})
}

func containsAll(text string, parts []string) bool {
	return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, part) })
}

// expectPlan runs the plan of a program, with a variable in its environment.
func (n *nodes) expectPlan(program, variable, data string, parts ...string) {
	n.t.Helper()
	command := exec.CommandContext(n.t.Context(), program, "plan", "--brokers", n.Kafka(1), "--http", n.HTTP(1), "--data", data)
	command.Env = append(process.Environment(), variable)
	if plan, _ := command.CombinedOutput(); !containsAll(string(plan), parts) { // The text has the verdict.
		n.t.Errorf("the plan with %s lacks one of %q:\n%s", variable, parts, plan)
	}
}

func (a *auction) await(path, want string) {
	a.t.Helper()
	a.Eventually(path+" has "+want, func(ctx context.Context) error {
		if err := testcluster.Exited(a.process); err != nil {
			a.t.Fatal(err)
		}
		body, err := testcluster.Get(ctx, client.Security{}, a.address+path)
		if err == nil && !strings.Contains(string(body), want) {
			err = fmt.Errorf("it has %s", body)
		}
		return err
	})
}

// sell sells a lot, and waits until it is paid.
func (a *auction) sell(lot, body string) {
	a.t.Helper()
	caller := web.NewClient(a.address, nil)
	defer caller.Close()
	call := web.Call{Method: http.MethodPost, Path: "/lots/" + lot + "/sell", Headers: map[string]string{"Idempotency-Key": lot}, Body: []byte(body)}
	if _, err := caller.Do(a.t.Context(), call); err != nil {
		a.t.Fatal(err)
	}
	a.await("/invoices/"+lot, `"Paid":1`)
}
