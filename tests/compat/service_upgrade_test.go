package compat

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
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
	upgradeService(t, oldRelease)
}

// TestServiceUpgradeSkipsARelease is TestServiceUpgrade from 0.4, which does not record its releases in the log.
func TestServiceUpgradeSkipsARelease(t *testing.T) {
	if testing.Short() {
		t.Skip("needs git and the history; runs in `make soak`")
	}
	upgradeService(t, "a22db31")
}

func upgradeService(t *testing.T, release string) {
	old, young := buildAuction(t, testprogram.Tree(t, release)), buildAuction(t, ".")
	n, charges := newNodes(t, 1), t.TempDir()
	n.startAll(built)
	first, second := n.newAuction(charges), n.newAuction(charges)
	first.start(old, "")
	first.sell("vase", `{"Price":1}`)

	plan, err := exec.CommandContext(t.Context(), young, "plan", "-b", n.Kafka(1)).CombinedOutput()
	if err != nil || !strings.HasPrefix(string(plan), "lots: safe\ninvoices: safe\n") || !strings.HasSuffix(string(plan), "rollback: works\n") {
		t.Errorf("the plan of the unchanged program is %s: %v", plan, err)
	}
	// The previous release reads what the events record about calls, so it is a safe way back from another fold.
	command := exec.CommandContext(t.Context(), young, "plan", "-b", n.Kafka(1))
	command.Env = append(process.Environment(), "CHANGE=version")
	if plan, err := command.CombinedOutput(); release == oldRelease && (err != nil || !strings.Contains(string(plan), "rollback: works")) {
		t.Errorf("the plan of another fold is %s: %v", plan, err)
	}
	for change, remedy := range map[string]string{"billing": "RenamedFrom", "debit": "RenameCall", "won": "RenameEvent", "cents": `json:"Price"`} {
		first.launch(young, change)
		n.Eventually("the rejection of "+change, func(context.Context) error {
			if said := first.output.Tail(5); first.process.Running() || !strings.Contains(said, remedy) {
				return fmt.Errorf("the program has said: %s", said)
			}
			return nil
		})
	}
	first.start(young, "")
	if said := first.output.Tail(100); strings.Contains(said, "folded again") {
		t.Errorf("the unchanged program has given up its state: %s", said)
	}

	// The old release starts on the new records, and folds an event without its added member.
	second.start(old, "")
	second.sell("clock", `{"Price":2}`)
	first.start(young, "fee")
	first.sell("chair", `{"Price":100,"Fee":50}`)
	second.await("/lots/chair", `{"Price":100}`)
	second.start(young, "fee")
	second.await("/lots/chair", `{"Price":150}`)
	first.start(old, "")
	first.await("/lots/chair", `{"Price":100}`)
	if keys, err := os.ReadDir(charges); len(keys) != 3 {
		t.Errorf("three sales were charged under %d keys: %v", len(keys), err)
	}
	if release != oldRelease {
		return
	}

	// A call for past events has a start record in its stream, which the old release must skip.
	second.start(young, "tip")
	first.start(young, "tip")
	first.await("/invoices/vase", `"Paid":2`)
	if stream, err := testcluster.Get(t.Context(), client.Security{}, n.HTTP(1)+"/v1/topics/invoices/streams/vase"); strings.Count(string(stream), "stela.call.started") != 1 {
		t.Errorf("the stream is %s: %v", stream, err)
	}
	first.start(old, "")
	first.await("/invoices/vase", `"Paid":2`)
}

func buildAuction(t *testing.T, tree string) string {
	t.Helper()
	return buildService(t, "auction", tree)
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
