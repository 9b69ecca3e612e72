package simtest

import (
	"fmt"
	"io"
	"log/slog"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

// A seed of the whole simulation restarts a node beside the careless workers only once. This test
// runs that part alone, so that it can try many moments. It takes the same variables as TestSim.
func TestConservation(t *testing.T) {
	needSynctests(t)
	next := chosenSeeds(t)
	for seed, ok := next(); ok; seed, ok = next() {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				r := &run{Result: &Result{Seed: seed, Faults: map[string]int{}}, start: time.Now(), progress: io.Discard}
				r.cluster = NewCluster(3, 1+int(seed%2), slog.New(slog.DiscardHandler))
				r.work = r.cluster.NewWorkload(NewHistory(), seed)
				for _, step := range []func() error{
					r.bootAll,
					func() error { return r.work.Create(t.Context()) },
					func() error { return r.checkConservation(t.Context(), faults()) },
					r.cluster.StopAll,
				} {
					if err := step(); err != nil {
						t.Errorf("%v\nevents: %q", err, r.Events)
					}
				}
			})
		})
	}
}
