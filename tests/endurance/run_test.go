package endurance

import (
	"context"
	"flag"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/tests/testcluster/testshop"
)

var (
	length = flag.Duration("length", 0, "how long the faults last; 0 skips the run")
	seed   = flag.Uint64("seed", 1, "seed of the faults")
	folder = flag.String("dir", "", "an empty directory for the data and the logs")
)

// A workload is a client that remembers what was acknowledged.
type workload struct {
	load  func(context.Context) // returns when the context has ended and all outcomes are known
	audit func()
}

func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == "worker" {
		os.Exit(runWorker())
	}
	os.Exit(m.Run())
}

func TestEndurance(t *testing.T) {
	if *length == 0 {
		complain := t.Skip
		if os.Getenv("CI") == "true" {
			complain = t.Fatal
		}
		complain("NOT TESTED: the run needs a -length; use `make endurance`")
	}
	s := startSite(t)
	move := s.startMigration()
	workloads := []workload{
		s.startShop(), s.startBank(), s.startWorkers(), s.startRecords(), s.startTransactions(), s.startErasures(), s.startDiaries(), move.workload(),
	}
	s.underLoad(workloads, func() {
		s.pause(20 * time.Second)
		s.upgrade()
		move.startLink()
		s.injectFaults()
	})
	s.verifyTier("tier")
	s.restore()
	s.underLoad(workloads, func() { s.pause(20 * time.Second) })
	s.verifyTier("restored-tier")
	move.promote()
	s.checkUsage()
}

// underLoad runs the workloads during a function, and audits them afterwards.
func (s *site) underLoad(workloads []workload, during func()) {
	ctx, stop := context.WithCancel(s.t.Context())
	defer stop()
	var running sync.WaitGroup
	s.t.Cleanup(running.Wait)
	for _, w := range workloads {
		running.Go(func() { w.load(ctx) })
	}
	during()
	stop()
	running.Wait()
	for _, w := range workloads {
		w.audit()
		s.checkRunning()
	}
}

// every returns a load that repeats a step. The end of the load does not interrupt a step, so the count
// of steps is an exact journal.
func (s *site) every(interval time.Duration, count *int, step func(context.Context) error) func(context.Context) {
	return func(ctx context.Context) {
		testshop.Repeat(ctx, s.t, interval, func(int) error {
			limited, cancel := context.WithTimeout(s.t.Context(), patience)
			defer cancel()
			err := step(limited)
			if *count++; err != nil && ctx.Err() != nil { // Repeat would take it for an interruption.
				s.t.Error(err)
			}
			return err
		})
	}
}

// pause shapes the load and the faults. No assertion depends on its length.
func (s *site) pause(d time.Duration) {
	s.check(sleep.For(s.t.Context(), d))
	s.checkRunning()
}
