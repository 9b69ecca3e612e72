package simtest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

// resultPrefix is the prefix of the line in which a child process prints its result.
const resultPrefix = "RESULT "

// hangsAfter is the wall-clock limit of a seed, which normally takes a fraction of a minute. Virtual
// time stands still while a goroutine waits for a mutex whose owner is sleeping. A seed that hangs
// fails, and its goroutines are reported.
const hangsAfter = 10 * time.Minute

// defaultSeeds run in `make ci`. One of them takes snapshots often and the other does not.
const defaultSeeds = "1-2"

// TestSim runs seeds of the simulation. It is configured by environment variables:
//
//	STELA_SIM_SEEDS=1-500  the seeds, or a single seed; default defaultSeeds
//	STELA_SIM_TIME=2m      without STELA_SIM_SEEDS: start new, random seeds for this long
//	STELA_SIM_TIERED=1     take those from the seeds with tiered topics
//	STELA_SIM_FAULTS=a,b   types of faults, drills, "regions", "regions-load", "regions-calm", "take-over", "schemas", "link", "link-short", "tier-capacity", "careless-nodes", "careless-restore", "careless-store", "backups" and "node-changes"; default all
//	STELA_SIM_LOG=1        print the nodes' logs to stderr
//
// Each seed runs in its own process on one processor. That is more efficient, and makes the scheduling of
// goroutines almost deterministic.
func TestSim(t *testing.T) {
	needSynctests(t)
	if text := os.Getenv("STELA_SIM_CHILD"); text != "" {
		child(t, parseSeed(t, text))
		return
	}
	start := time.Now()
	total := newTotals()
	simulate(t, mustExecutable(t), chosenSeeds(t), os.Getenv("STELA_SIM_FAULTS"), func(r *Result) {
		total.add(r)
		if len(r.Violations) > 0 {
			t.Errorf("seed %d:\n  %s\nevents:\n  %s\nrerun with: %s", r.Seed, strings.Join(r.Violations, "\n  "), strings.Join(r.Events, "\n  "), rerunCommand(r.Seed))
		}
	})
	t.Log(total.text(time.Since(start)))
}

// TestTierDrills is the short tiered seed.
func TestTierDrills(t *testing.T) {
	needSynctests(t)
	var names []string
	for _, d := range drills {
		names = append(names, d.name)
	}
	if r := runSeed(t.Context(), mustExecutable(t), firstTieredSeed, strings.Join(names, ","), hangsAfter); len(r.Violations) > 0 {
		t.Errorf("%s\nevents:\n  %s", strings.Join(r.Violations, "\n"), strings.Join(r.Events, "\n  "))
	}
}

// TestLink is the short seed with a link.
func TestLink(t *testing.T) {
	needSynctests(t)
	if r := runSeed(t.Context(), mustExecutable(t), 1, withShortLink, hangsAfter); len(r.Violations) > 0 {
		t.Errorf("%s\nevents:\n  %s", strings.Join(r.Violations, "\n"), strings.Join(r.Events, "\n  "))
	}
}

// TestRegionsUnderLoad is the seed with one node in each of three regions.
func TestRegionsUnderLoad(t *testing.T) {
	needSynctests(t)
	if r := runSeed(t.Context(), mustExecutable(t), 8, withRegionLoad, hangsAfter); len(r.Violations) > 0 {
		t.Errorf("%s\nevents:\n  %s", strings.Join(r.Violations, "\n"), strings.Join(r.Events, "\n  "))
	}
}

// needSynctests skips a simulation that was built without the tag synctests. Without the tag,
// virtual time stops while a goroutine waits for a mutex of franz-go, and seeds hang at random.
func needSynctests(t *testing.T) {
	t.Helper()
	info, _ := debug.ReadBuildInfo()
	tagged := func(s debug.BuildSetting) bool { return s.Key == "-tags" && strings.Contains(s.Value, "synctests") }
	if slices.ContainsFunc(info.Settings, tagged) {
		return
	}
	const text = "NOT TESTED: the simulation needs -tags synctests, which `make test ALL=1` and `make sim` pass"
	if os.Getenv("CI") == "true" {
		t.Fatal(text)
	}
	t.Skip(text)
}

func rerunCommand(seed uint64) string {
	text := fmt.Sprint("make sim SEEDS=", seed)
	if names := os.Getenv("STELA_SIM_FAULTS"); names != "" {
		text += " FAULTS=" + names
	}
	return text
}

func mustExecutable(t *testing.T) string {
	t.Helper()
	path, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func faultNames(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ' ' })
}

// child simulates one seed in virtual time and prints the result.
func child(t *testing.T, seed uint64) {
	names := faultNames(os.Getenv("STELA_SIM_FAULTS"))
	for _, name := range names {
		if name != withBackups && name != withCarelessStore && name != withCarelessRestore && name != withNodeChanges && name != withRegions && !isRegionFault(name) && !isScenario(name) && !slices.ContainsFunc(faults(), func(f fault) bool { return f.name == name }) {
			t.Fatalf("STELA_SIM_FAULTS: there is no fault %q", name)
		}
	}
	var out io.Writer = io.Discard
	if os.Getenv("STELA_SIM_LOG") != "" {
		out = os.Stderr
	}
	logger := slog.New(slog.NewTextHandler(out, &slog.HandlerOptions{Level: slog.LevelInfo}))
	bubble.Test(t, func(t *testing.T) {
		reportAndExit(Run(t.Context(), seed, names, logger, os.Stderr))
	})
}

// reportAndExit prints the result and exits, because goroutines left behind by a failed run would keep
// synctest from returning.
func reportAndExit(r *Result) {
	result, err := json.Marshal(r)
	if err != nil {
		panic(err)
	}
	fmt.Fprintf(os.Stdout, "%s%s\n", resultPrefix, result)
	os.Exit(0)
}

// simulate runs the seeds returned by next, in parallel on all processors, with the test binary at path. onResult
// is called with each result, one at a time.
func simulate(t *testing.T, path string, next func() (uint64, bool), names string, onResult func(*Result)) {
	t.Helper()
	var mu sync.Mutex // guards next and onResult
	var group sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		group.Go(func() { // ends when there are no more seeds
			for {
				mu.Lock()
				seed, ok := next()
				mu.Unlock()
				if !ok {
					return
				}
				result := runSeed(t.Context(), path, seed, names, hangsAfter)
				mu.Lock()
				onResult(result)
				mu.Unlock()
			}
		})
	}
	group.Wait()
}

// runSeed runs a seed in its own process. A seed that exceeds the limit is a violation.
func runSeed(ctx context.Context, path string, seed uint64, names string, limit time.Duration, env ...string) *Result {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	command := exec.CommandContext(ctx, path, "-test.run=^TestSim$", "-test.timeout=0")
	command.Env = append(os.Environ(), fmt.Sprint("STELA_SIM_CHILD=", seed), "STELA_SIM_FAULTS="+names, "GOMAXPROCS=1", "GOGC=200")
	command.Env = append(command.Env, env...)
	command.Cancel = func() error { return command.Process.Signal(syscall.SIGQUIT) }
	command.WaitDelay = 10 * time.Second
	var output, errors bytes.Buffer
	command.Stdout, command.Stderr = &output, &errors
	if os.Getenv("STELA_SIM_LOG") != "" {
		command.Stderr = io.MultiWriter(os.Stderr, &errors)
	}
	err := command.Run()
	for line := range strings.Lines(output.String()) {
		if text, ok := strings.CutPrefix(line, resultPrefix); ok {
			result := &Result{}
			if err = json.Unmarshal([]byte(text), result); err == nil {
				return result
			}
		}
	}
	if ctx.Err() != nil {
		err = fmt.Errorf("the seed hangs: no result after %v", limit)
	}
	output.Write(errors.Bytes())
	file := filepath.Join(os.TempDir(), fmt.Sprintf("stela-sim-%d.txt", seed))
	if failed := os.WriteFile(file, output.Bytes(), 0o644); failed != nil {
		file = failed.Error()
	}
	beginning, _, _ := strings.Cut(output.String(), "\n\n")
	return &Result{Seed: seed, Violations: []string{fmt.Sprintf("process failed: %v; output in %s: %s", err, file, beginning[:min(len(beginning), 2000)])}}
}

// A seed that does not finish is a failure.
func TestHangIsViolation(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	hanging := filepath.Join(t.TempDir(), "hanging")
	if err := os.WriteFile(hanging, []byte("#!/bin/sh\nulimit -c 0\nexec sleep 600\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	result := runSeed(t.Context(), hanging, 1, "", 50*time.Millisecond)
	if len(result.Violations) != 1 || !strings.Contains(result.Violations[0], "the seed hangs") {
		t.Errorf("violations: %q", result.Violations)
	}
}

// chosenSeeds returns a function that yields the seeds selected by the environment.
func chosenSeeds(t *testing.T) func() (uint64, bool) {
	text, duration := os.Getenv("STELA_SIM_SEEDS"), os.Getenv("STELA_SIM_TIME")
	if text == "" && duration != "" {
		budget, err := time.ParseDuration(duration)
		if err != nil {
			t.Fatalf("STELA_SIM_TIME=%q: %v", duration, err)
		}
		seed, start := 1+rand.Uint64N(2*firstGatheringSeed), time.Now()
		if os.Getenv("STELA_SIM_TIERED") != "" {
			seed += firstTieredSeed
		}
		t.Logf("new seeds, from %d on", seed+1)
		return func() (uint64, bool) { seed++; return seed, time.Since(start) < budget }
	}
	from, to, _ := strings.Cut(cmp.Or(text, defaultSeeds), "-")
	seed, last := parseSeed(t, from)-1, parseSeed(t, cmp.Or(to, from))
	return func() (uint64, bool) { seed++; return seed, seed <= last }
}

func parseSeed(t *testing.T, text string) uint64 {
	t.Helper()
	seed, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("seed %q: use a number, or a range such as 1-500", text)
	}
	return seed
}

// totals are the combined results of several seeds.
type totals struct {
	Result
	seeds  int
	failed []uint64
}

func newTotals() *totals {
	return &totals{Faults: map[string]int{}, Tier: map[string]int{}}
}

func (t *totals) add(r *Result) {
	t.seeds++
	t.Virtual += r.Virtual
	t.Linked += r.Linked
	t.Calm += r.Calm
	t.Acks += r.Acks
	t.Reads += r.Reads
	t.Appends += r.Appends
	t.Deliveries += r.Deliveries
	t.Restores += r.Restores
	t.Gathered += r.Gathered
	addCounts(t.Faults, r.Faults)
	addCounts(t.Tier, r.Tier)
	if len(r.Violations) > 0 {
		t.failed = append(t.failed, r.Seed)
	}
}

func (t *totals) text(elapsed time.Duration) string {
	var b strings.Builder
	fmt.Fprintf(&b, "simulation: %.1f cluster-hours in %.0f s, %d seeds, %d acks, %d reads, %d conditional appends, %d deliveries by queues, %d restores\n",
		t.Virtual.Hours(), elapsed.Seconds(), t.seeds, t.Acks, t.Reads, t.Appends, t.Deliveries, t.Restores)
	if t.Calm > 0 {
		fmt.Fprintf(&b, "cluster-hours in which regions must hold no election: %.1f\n", t.Calm.Hours())
	}
	if t.Linked > 0 {
		fmt.Fprintf(&b, "cluster-hours with a running link: %.1f\n", t.Linked.Hours())
	}
	fmt.Fprintf(&b, "runs gathered between the episodes: %d\nfaults:", t.Gathered)
	for _, name := range slices.Sorted(maps.Keys(t.Faults)) {
		fmt.Fprintf(&b, " %s %d,", name, t.Faults[name])
	}
	for _, name := range slices.Sorted(maps.Keys(t.Tier)) {
		fmt.Fprintf(&b, "\n%s: %d", name, t.Tier[name])
	}
	fmt.Fprintf(&b, "\nseeds with violations: %d", len(t.failed))
	for _, seed := range t.failed {
		fmt.Fprintf(&b, "\n  %s", rerunCommand(seed))
	}
	return b.String()
}
