package examples_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/internal/testkit/testpostgres"
	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/services/web"
	"github.com/stela-db/stela/tests/testcluster"
)

var (
	bankTransfers = flag.Int("bank.transfers", 600, "number of transfers")
	bankKills     = flag.Int("bank.kills", 6, "number of kills; every third is that of a node")
	bankSeed      = flag.Uint64("bank.seed", 1, "seed of the transfers and of the moments of the kills")
	bankProgram   = flag.String("bank.program", "", "another bank with the same accounts and transfers, in place of the example")
	bankRoles     = flag.String("bank.roles", "", "its components, comma separated, if it runs only the one in $ROLE")
)

const (
	bankAccounts   = 20
	openingBalance = 1000
	// killPeriod is the time over which the transfers of one kill are spread.
	killPeriod = 3 * time.Second
)

// A bank is a cluster with instances of each component.
type bank struct {
	t        *testing.T
	cluster  *testcluster.Cluster
	branches []*branch

	keys        sync.Map     // by transfer: the idempotency key of its fraud check
	firstChecks sync.Map     // by transfer: when its fraud check was first asked for
	late        atomic.Int64 // approvals sent to a waiting caller after the transfer's timeout
}

// A branch is one process of the bank. Only the test's goroutine uses process, which is nil while it is not meant to run.
type branch struct {
	role    string // "" for all components
	config  process.Config
	process *process.Process
	web     *web.Client
}

type move struct {
	From   string `json:"from"`
	To     string `json:"to"`
	Amount int    `json:"amount"`
}

func TestMain(m *testing.M) {
	if flag.Parse(); testing.Short() { // Only the bank's test runs nodes as processes.
		os.Exit(m.Run())
	}
	os.Exit(testprogram.With(m.Run))
}

func TestBankUnderKills(t *testing.T) {
	if testing.Short() {
		t.Skip("kills real processes for half a minute")
	}
	if *bankKills < 1 || *bankTransfers < *bankKills {
		t.Fatal("give at least one kill, and at least one transfer for each")
	}
	b, random := newBank(t, 2), rand.New(rand.NewPCG(*bankSeed, 0))
	b.start(b.branches...)
	b.openAccounts()
	moves := make([]move, *bankTransfers)
	for n := range moves {
		moves[n] = randomMove(random)
	}
	var customers sync.WaitGroup
	t.Cleanup(customers.Wait)
	for round := range *bankKills {
		for n := round * len(moves) / *bankKills; n < (round+1)*len(moves) / *bankKills; n++ {
			delay := time.Duration(random.Int64N(int64(killPeriod)))
			customers.Go(func() {
				pause(t.Context(), delay)
				b.command(n, "transfers", fmt.Sprintf("t%d/request", n), moves[n])
			})
		}
		pause(t.Context(), time.Duration(random.Int64N(int64(killPeriod*2/3))))
		b.kill(round, time.Duration(random.Int64N(int64(killPeriod*2/3))))
		customers.Wait()
	}
	t.Logf("%d kills, %d of them of nodes", *bankKills, *bankKills/3)
	b.audit(moves)
}

func (b *bank) openAccounts() {
	for n := range bankAccounts {
		b.command(n, "accounts", fmt.Sprintf("a%d/open", n), map[string]any{"owner": "ann", "balance": openingBalance})
	}
}

// randomMove returns a transfer. One of the payees has no account.
func randomMove(random *rand.Rand) move {
	return move{fmt.Sprint("a", random.IntN(bankAccounts)), fmt.Sprint("a", random.IntN(bankAccounts+1)), 1 + random.IntN(100)}
}

// pause shapes the load and the faults. No assertion depends on its length.
func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// newBank starts the nodes, and prepares so many instances of each component.
func newBank(t *testing.T, instances int) *bank {
	t.Helper()
	b, program, database := &bank{t: t, cluster: testcluster.New(t, 3)}, *bankProgram, ""
	if program == "" {
		database, program = testpostgres.Start(t).URL, build(t, "bank")
	}
	b.cluster.StartAll()
	fraud := httptest.NewUnstartedServer(http.HandlerFunc(b.checkFraud))
	t.Cleanup(fraud.Close)
	for range instances {
		for role := range strings.SplitSeq(*bankRoles, ",") {
			address := testport.Address(t)
			p := &branch{role: role, web: web.NewClient(address, nil), config: process.Config{
				Path: program,
				Env:  append(process.Environment(), "ROLE="+role, "FRAUD=http://"+fraud.Listener.Addr().String(), "DATABASE_URL="+database),
				Args: []string{
					"--brokers", strings.Join(b.cluster.Brokers(), ","), "--http", strings.Join(b.cluster.HTTPAddresses(), ","),
					"--listen", address, "--data", t.TempDir(),
				},
			}}
			t.Cleanup(p.web.Close)
			b.branches = append(b.branches, p)
		}
	}
	fraud.Start()
	return b
}

// kill kills the next node or instance, and starts it again after a while.
func (b *bank) kill(round int, down time.Duration) {
	b.checkRunning()
	if round%3 == 2 {
		b.cluster.Kill(1 + round/3%3)
		pause(b.t.Context(), down)
		b.cluster.StartAll()
		return
	}
	number := round - round/3
	p := b.branches[number%len(b.branches)]
	p.process.Kill()
	if number%5 == 3 { // The instance also loses its directory.
		b.wipe(p)
	}
	pause(b.t.Context(), down)
	b.start(p)
}

func (b *bank) start(branches ...*branch) {
	for _, p := range branches {
		p.process, _ = testcluster.Run(b.t, p.config)
	}
}

func (b *bank) wipe(p *branch) { p.config.Args[len(p.config.Args)-1] = b.t.TempDir() }

func (b *bank) running() []*branch {
	return slices.DeleteFunc(slices.Clone(b.branches), func(p *branch) bool { return p.process == nil })
}

func (b *bank) checkRunning() {
	b.cluster.CheckRunning()
	for _, p := range b.running() {
		if err := testcluster.Exited(p.process); err != nil {
			b.t.Fatalf("an instance has exited by itself: %v", err)
		}
	}
}

// inTurn returns one of a component's instances, which need not be running.
func (b *bank) inTurn(component string, turn int) *web.Client {
	instances := instancesOf(component, b.branches)
	return instances[turn%len(instances)]
}

func instancesOf(component string, among []*branch) (instances []*web.Client) {
	for _, p := range among {
		if p.role == "" || p.role == component {
			instances = append(instances, p.web)
		}
	}
	return instances
}

// command sends a command to the instances in turn until one accepts it.
func (b *bank) command(turn int, component, path string, body any) {
	call := web.Call{Method: http.MethodPost, Path: "/" + component + "/" + path, Headers: map[string]string{"Idempotency-Key": "1"}, Body: body}
	if err := testcluster.Poll(b.t.Context(), func(ctx context.Context) error {
		turn++
		response, err := b.inTurn(component, turn).Do(ctx, call)
		if response.Status/100 == 4 {
			b.t.Errorf("%s: %v", call.Path, err)
			return nil
		}
		return err
	}); err != nil && b.t.Context().Err() == nil {
		b.t.Errorf("%s: %v", call.Path, err)
	}
}

// checkFraud serves GET /TRANSFER/AMOUNT. It rejects some transfers, and is slow for others.
func (b *bank) checkFraud(w http.ResponseWriter, r *http.Request) {
	var n int
	if _, err := fmt.Sscanf(r.URL.Path, "/t%d/", &n); err != nil {
		b.t.Errorf("fraud check %s: %v", r.URL.Path, err)
	}
	key := r.Header.Get("Idempotency-Key")
	if first, _ := b.keys.LoadOrStore(n, key); first != key {
		b.t.Errorf("the fraud check of t%d has the keys %s and %s", n, first, key)
	}
	switch {
	case n%10 == 3: // Only its timer can end this transfer.
		w.WriteHeader(http.StatusServiceUnavailable)
	case n%25 == 0:
		// A call is given up after five seconds too, so only a retry can outlast the transfer's timeout.
		first, retried := b.firstChecks.LoadOrStore(n, time.Now())
		if !retried {
			pause(r.Context(), 2*time.Second)
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		pause(r.Context(), time.Until(first.(time.Time).Add(4950*time.Millisecond)))
		if n%50 == 0 { // The others race with the timer.
			b.awaitReversal(r.Context(), n)
		}
	case n%20 == 1:
		w.WriteHeader(http.StatusForbidden)
	case n%10 == 2:
		pause(r.Context(), 500*time.Millisecond)
	}
}

func (b *bank) awaitReversal(caller context.Context, n int) {
	for turn := 0; caller.Err() == nil; turn++ {
		var transfer struct{ Step string }
		_, _ = b.inTurn("transfers", turn).Do(caller, web.Call{Path: fmt.Sprint("/transfers/t", n), Into: &transfer}) // It may be down.
		if (transfer.Step == "reversed" || transfer.Step == "refunded") && caller.Err() == nil {
			b.late.Add(1)
			return
		}
		pause(caller, 50*time.Millisecond)
	}
}
