package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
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
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/web"
	"github.com/stela-db/stela/tests/testcluster"
	"github.com/stela-db/stela/tests/testcluster/testshop"
)

// testTimeout bounds every wait.
const testTimeout = testcluster.Timeout

func TestMain(m *testing.M) { os.Exit(testprogram.With(m.Run)) }

func binary(name string) string { return testprogram.Path(name) }

// A shop is a cluster and the processes of the services that use it.
type testShop struct {
	t       *testing.T
	dir     string
	cluster *testcluster.Cluster
	base    string                      // the gateway's address; the other roles use the ports after it
	roles   map[string]*process.Process // by comma-separated roles
	gateway *gateway.Client
}

func newShop(t *testing.T, nodes int, flags ...string) *testShop {
	t.Helper()
	cluster := testcluster.New(t, nodes, flags...)
	base := testport.Loopback(testport.Reserve(t, len(shop.Roles())))
	s := &testShop{t: t, dir: cluster.Dir, cluster: cluster, base: base, roles: map[string]*process.Process{}}
	s.gateway = gateway.NewClient(base, nil)
	t.Cleanup(s.gateway.Close)
	return s
}

// address returns a role's address.
func (s *testShop) address(role string) string {
	address, err := shop.AddressOf(s.base, role)
	s.check(err)
	return address
}

func (s *testShop) data() string { return filepath.Join(s.dir, "shop") }

func (s *testShop) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *testShop) start(name string, args ...string) *process.Process {
	s.t.Helper()
	p, _ := testcluster.Run(s.t, process.Config{Path: binary(name), Args: args, Dir: s.dir})
	return p
}

// common returns the flags of every shop command.
func (s *testShop) common() []string {
	return []string{
		"--brokers", strings.Join(s.cluster.Brokers(), ","), "--http", strings.Join(s.cluster.HTTPAddresses(), ","),
		"--gateway", s.base, "--data", s.data(),
	}
}

// up starts roles in one process and waits until they are ready.
func (s *testShop) up(roles ...string) {
	s.t.Helper()
	name := strings.Join(roles, ",")
	p := s.start("shop", slices.Concat([]string{"up", "--role", name}, testshop.Catalogue(), s.common())...)
	s.roles[name] = p
	for _, role := range roles {
		s.ready(p, role)
	}
}

// ready waits until a role is ready. It fails the test if the role's process exits.
func (s *testShop) ready(p *process.Process, role string) {
	s.t.Helper()
	s.cluster.Eventually(role+" is ready", func(ctx context.Context) error {
		s.check(testcluster.Exited(p))
		_, err := testcluster.Get(ctx, client.Security{}, s.address(role)+"/readyz")
		return err
	})
}

// persist repeats an idempotent call while the gateway asks its clients to retry.
func (s *testShop) persist(call func() error) (err error) {
	_ = testcluster.Poll(s.t.Context(), func(context.Context) error { // The last result is in err.
		err = call()
		problem, ok := errors.AsType[*web.Problem](err)
		if ok && problem.Status < http.StatusInternalServerError && problem.Status != http.StatusTooManyRequests {
			return nil
		}
		return err
	})
	return err
}

// submit places an order.
func (s *testShop) submit(order gateway.NewOrder, key string) (accepted gateway.Accepted, token string, err error) {
	s.t.Helper()
	err = s.persist(func() (err error) {
		accepted, token, err = s.gateway.Submit(s.t.Context(), order, key)
		return err
	})
	return accepted, token, err
}

// order returns the current state of an order.
func (s *testShop) order(id string, look gateway.GetOptions) (view api.View, err error) {
	s.t.Helper()
	err = s.persist(func() (err error) {
		view, err = s.gateway.Order(s.t.Context(), id, look)
		return err
	})
	return view, err
}

// stopAll shuts services and nodes down.
func (s *testShop) stopAll() {
	s.t.Helper()
	for name, p := range s.roles {
		testcluster.Stop(s.t, p)
		delete(s.roles, name)
	}
	s.cluster.StopAll()
}

// run runs a shop command and returns its output.
func (s *testShop) run(args ...string) (out, problem string, status int) {
	s.t.Helper()
	cmd := exec.Command(binary("shop"), append(args, s.common()...)...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.Dir = &stdout, &stderr, s.dir
	if err := cmd.Run(); err != nil && cmd.ProcessState == nil {
		s.t.Fatal(err)
	}
	return stdout.String(), stderr.String(), cmd.ProcessState.ExitCode()
}

// runJSON runs a shop command that must succeed and decodes its output.
func (s *testShop) runJSON(into any, args ...string) {
	s.t.Helper()
	out, problem, status := s.run(append(args, "-o", "json")...)
	if status != 0 || problem != "" {
		s.t.Fatalf("shop %s: status %d: %s", strings.Join(args, " "), status, problem)
	}
	if err := json.Unmarshal([]byte(out), into); err != nil {
		s.t.Fatalf("shop %s: %v in %s", strings.Join(args, " "), err, out)
	}
}

// digests returns the digest of every service.
func (s *testShop) digests() map[string]string {
	s.t.Helper()
	var list []struct{ Service, Digest, Cut string }
	s.runJSON(&list, "digest")
	all := map[string]string{}
	for _, d := range list {
		all[d.Service] = d.Digest + " at " + d.Cut
	}
	return all
}

// rebuild rebuilds all services and compares the new states with the live ones.
func (s *testShop) rebuild(args ...string) {
	s.t.Helper()
	var results []rebuildResult
	s.runJSON(&results, append([]string{"rebuild", "--all", "--verify"}, args...)...)
	if len(results) != len(shop.Stateful()) {
		s.t.Errorf("%d services were rebuilt", len(results))
	}
	for _, r := range results {
		if r.State != "verified" || r.DigestLive != r.DigestRebuilt || r.DigestLive == "" || r.Events == 0 || r.Keys == 0 {
			s.t.Errorf("rebuild %v: %+v", args, r)
		}
	}
}
