package examples_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/web"
	"github.com/stela-db/stela/tests/testcluster"
)

func TestBankScalesOutAndBack(t *testing.T) {
	if testing.Short() {
		t.Skip("moves partitions between real processes for a minute")
	}
	b := newBank(t, 6)
	all := b.branches
	b.start(all[0])
	b.underLoad(func() {
		b.awaitDivided(all[:1])
		b.start(all[1:3]...)
		b.awaitDivided(all[:3])
		b.start(all[3:]...)
		pause(t.Context(), time.Second)
		all[0].process.Kill() // It is handing over its partitions.
		b.start(all[0])
		b.awaitDivided(all)

		all[1].process.Signal(syscall.SIGSTOP)
		pause(t.Context(), 8*time.Second)
		all[1].process.Signal(syscall.SIGCONT)
		b.awaitDivided(all)

		holders := slices.DeleteFunc(slices.Clone(all), func(p *branch) bool { return !strings.Contains(p.status(t.Context(), "transfers").Held, "0") })
		if len(holders) < 2 {
			t.Fatalf("%d instances hold partition 0", len(holders))
		}
		for _, p := range holders {
			p.process.Signal(syscall.SIGKILL)
		}
		pause(t.Context(), 8*time.Second)
		for _, p := range holders {
			p.process.Kill()
			b.wipe(p)
			b.start(p)
		}
		b.awaitDivided(all)
		b.auditRebuilds()

		for _, p := range all[3:] {
			testcluster.Stop(t, p.process)
			p.process = nil
		}
		b.awaitDivided(all[:3])
		for _, p := range all[1:3] {
			p.process.Kill()
			p.process = nil
		}
		b.awaitDivided(all[:1])
	})
}

func TestBankIsUpgradedAndRolledBack(t *testing.T) {
	if testing.Short() {
		t.Skip("builds the previous release")
	}
	old := filepath.Join(t.TempDir(), "bank")
	compile := exec.CommandContext(t.Context(), "go", "build", "-o", old, "./bank")
	compile.Dir = filepath.Join(testprogram.Tree(t, testprogram.PreviousRelease), "examples")
	if out, err := compile.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	b := newBank(t, 3)
	current := b.branches[0].config.Path
	deploy := func(program string) {
		for n, p := range slices.Backward(b.branches) {
			if p.process != nil {
				testcluster.Stop(t, p.process)
			}
			if p.config.Path = program; program == current && n == 1 {
				b.wipe(p)
			}
			b.start(p)
			b.cluster.Eventually("the instance works", func(ctx context.Context) error {
				if s := p.status(ctx, "accounts"); s.State != "ready" || s.OwnedPartitions == 0 {
					return fmt.Errorf("%+v", s)
				}
				return testcluster.Exited(p.process)
			})
			pause(t.Context(), time.Second)
		}
	}
	deploy(old)
	b.underLoad(func() {
		deploy(current)
		b.awaitDivided(b.branches)
		deploy(old)
	})
}

// underLoad makes changes while transfers keep arriving, and then audits the bank.
func (b *bank) underLoad(changes func()) {
	b.openAccounts()
	var moves []move
	var customers sync.WaitGroup
	b.t.Cleanup(customers.Wait)
	ctx, stop := context.WithCancel(b.t.Context())
	defer stop()
	customers.Go(func() {
		for random := rand.New(rand.NewPCG(*bankSeed, 0)); ctx.Err() == nil; pause(ctx, 100*time.Millisecond) {
			n, m := len(moves), randomMove(random)
			moves = append(moves, m)
			customers.Go(func() { b.command(n, "transfers", fmt.Sprintf("t%d/request", n), m) })
		}
	})
	changes()
	stop()
	customers.Wait()
	b.audit(moves)
}

func (p *branch) status(ctx context.Context, component string) (status framework.Status) {
	_, _ = p.web.Do(ctx, web.Call{Path: "/ops/status?component=" + component, Into: &status}) // It may be starting.
	return status
}

// awaitDivided waits until each instance holds only its share of both entities.
func (b *bank) awaitDivided(instances []*branch) {
	b.t.Helper()
	b.cluster.Eventually(fmt.Sprint("the state is divided by ", len(instances)), func(ctx context.Context) error {
		b.checkRunning()
		pause(ctx, 250*time.Millisecond)
		for _, p := range instances {
			for _, entity := range []string{"accounts", "transfers"} {
				if s := p.status(ctx, entity); s.State != "ready" || s.OwnedPartitions != 6/len(instances) || s.HeldPartitions != min(6, 12/len(instances)) {
					return fmt.Errorf("%+v", s)
				}
			}
		}
		return nil
	})
}
