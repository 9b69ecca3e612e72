package simtest

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// TestMutants runs the product with each bug and checks that the simulation finds it. STELA_SIM_MUTANTS
// selects the mutants: "all" or a part of their names. It is run by `make mutants`.
func TestMutants(t *testing.T) {
	name := os.Getenv("STELA_SIM_MUTANTS")
	if name == "" {
		t.Skip("run by make mutants")
	}
	needSynctests(t)
	chosen := slices.DeleteFunc(slices.Concat(mutants, tierMutants, linkMutants, takeOverMutants, schemaMutants), func(m mutant) bool {
		return name != "all" && !strings.Contains(m.name, name)
	})
	sources, binaries, passed := withSwitches(t, chosen), map[string]string{}, &sync.Map{}
	for _, m := range chosen {
		pkg, test, _ := strings.Cut(cmp.Or(m.test, "./tests/simtest"), " ")
		if binaries[pkg] == "" {
			binaries[pkg] = buildTests(t, t.TempDir(), pkg, sources)
		}
		h := hunt{mutant: m, with: binaries[pkg], without: binaries[pkg], passed: passed}
		t.Run(strings.ReplaceAll(m.name, " ", "-"), func(t *testing.T) {
			t.Parallel()
			if _, ok := m.asSwitch(t); !ok {
				path, _, mutated := m.source(t)
				h.with = buildTests(t, t.TempDir(), pkg, map[string]string{path: mutated})
			}
			if test != "" {
				h.runTest(t, pkg, test)
			} else {
				h.runSeeds(t)
			}
		})
	}
	if len(binaries) == 0 {
		t.Errorf("no mutant has %q in its name: see mutants_test.go", name)
	}
}

// A hunt looks for a run that fails with a mutant and passes without it.
type hunt struct {
	mutant
	with, without string    // test binaries
	passed        *sync.Map // the runs that have passed without a bug, in any hunt
}

// control checks that a run passes without the bug.
func (h *hunt) control(t *testing.T, name string, run func() error) {
	t.Helper()
	if _, known := h.passed.Load(name); known {
		return
	}
	if err := run(); err != nil {
		t.Fatalf("%s: %s fails without the bug: %v", h.name, name, err)
	}
	h.passed.Store(name, true)
}

func (h *hunt) runSeeds(t *testing.T) {
	var base uint64
	if slices.Contains(tierMutants, h.mutant) {
		base = firstTieredSeed
	}
	for seed := base + 1; seed <= base+h.seeds; seed++ {
		run := func() []string {
			return runSeed(t.Context(), h.with, seed, h.faults, hangsAfter, mutantVariable+"="+h.name).Violations
		}
		found := run()
		if len(found) > 0 && strings.HasPrefix(found[0], "process failed") { // The machine may be to blame.
			found = run()
		}
		if len(found) == 0 {
			continue
		}
		h.control(t, fmt.Sprintf("make sim SEEDS=%d FAULTS=%s", seed, h.faults), func() error {
			if r := runSeed(t.Context(), h.without, seed, h.faults, hangsAfter); len(r.Violations) > 0 {
				return fmt.Errorf("%s\nevents:\n  %s", r.Violations[0], strings.Join(r.Events, "\n  "))
			}
			return nil
		})
		t.Logf("%s: found by seed %d of %d: %.200s", h.name, seed-base, h.seeds, found[0])
		return
	}
	t.Errorf("%s: not found by %d seeds", h.name, h.seeds)
}

func (h *hunt) runTest(t *testing.T, pkg, test string) {
	run := func(binary, active string) error {
		command := exec.CommandContext(t.Context(), binary, "-test.run=^"+test+"$", "-test.failfast", "-test.timeout="+hangsAfter.String())
		command.Dir = filepath.Join("..", "..", pkg)
		command.Env = append(command.Environ(), "RAPID_CHECKS=200", "RAPID_NOFAILFILE=true", mutantVariable+"="+active)
		if output, err := command.CombinedOutput(); err != nil {
			return fmt.Errorf("%w\n%s", err, output)
		}
		return nil
	}
	h.control(t, h.test, func() error { return run(h.without, "") })
	if err := run(h.with, h.name); err == nil || !strings.Contains(err.Error(), "--- FAIL: "+test) {
		t.Fatalf("%s: not found by %s: %v", h.name, h.test, err)
	}
	t.Logf("%s: found by %s", h.name, h.test)
}
