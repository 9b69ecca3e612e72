package simtest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/bubble"
)

// resultPrefix is the prefix of the line in which a child process prints its result.
const resultPrefix = "RESULT "

// hangsAfter is the wall-clock limit of a seed. Virtual time stands still while a goroutine waits for a mutex
// whose owner is sleeping. A seed that hangs is reported with its goroutines.
const hangsAfter = 10 * time.Minute

// seedGracePeriod is how long a seed may take after the time limit to finish its episode and check the data.
// Then it is stopped and reported as unfinished.
const seedGracePeriod = 20 * time.Second

// TestSim runs seeds until the time limit is reached. It is configured by environment variables:
//
//	STELA_SIM_TIME=2m      time limit; default 20s
//	STELA_SIM_SEEDS=1-500  run exactly these seeds instead; also a single number
//	STELA_SIM_FAULTS=a,b   types of faults; default all
//	STELA_SIM_LOG=1        print the nodes' logs to stderr
//
// Each seed runs in its own process on one processor. That is more efficient, and makes the scheduling of
// goroutines almost deterministic.
func TestSim(t *testing.T) {
	if text := os.Getenv("STELA_SIM_CHILD"); text != "" {
		seed, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		child(t, seed)
		return
	}
	first, last := chosenSeeds(t)
	budget := 20 * time.Second
	if text := os.Getenv("STELA_SIM_TIME"); text != "" {
		var err error
		if budget, err = time.ParseDuration(text); err != nil {
			t.Fatalf("STELA_SIM_TIME=%q: %v", text, err)
		}
	}
	start := time.Now()
	total := newTotals()
	next := func() (uint64, bool) {
		seed := first
		first++
		return seed, last == 0 && time.Since(start) < budget || last != 0 && seed <= last
	}
	var until time.Time
	if last == 0 {
		until = start.Add(budget)
	}
	simulate(t, mustExecutable(t), next, os.Getenv("STELA_SIM_FAULTS"), until, func(r *Result) bool {
		total.add(r)
		if len(r.Violations) > 0 {
			t.Errorf("seed %d:\n  %s\nevents:\n  %s\nrerun with: %s", r.Seed, strings.Join(r.Violations, "\n  "), strings.Join(r.Events, "\n  "), rerunCommand(r.Seed))
		}
		return true
	})
	t.Log(total.text(time.Since(start)))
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
		if !slices.ContainsFunc(faults(), func(f fault) bool { return f.name == name }) {
			t.Fatalf("STELA_SIM_FAULTS: there is no fault %q", name)
		}
	}
	var out io.Writer = io.Discard
	if os.Getenv("STELA_SIM_LOG") != "" {
		out = os.Stderr
	}
	logger := slog.New(slog.NewTextHandler(out, &slog.HandlerOptions{Level: slog.LevelInfo}))
	bubble.Test(t, func(t *testing.T) {
		begin, until := time.Now(), childUntil(t)
		if !until.IsZero() {
			go func() { // ends with the process
				for wallClock().Before(until.Add(seedGracePeriod)) {
					time.Sleep(10 * time.Second)
				}
				reportAndExit(&Result{Seed: seed, Virtual: time.Since(begin), Unfinished: true})
			}()
		}
		late := func() bool { return !until.IsZero() && wallClock().After(until) }
		reportAndExit(Run(t.Context(), seed, names, logger, os.Stderr, late))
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

// childUntil returns the seed's time limit, or zero if there is none.
func childUntil(t *testing.T) time.Time {
	t.Helper()
	text := os.Getenv("STELA_SIM_UNTIL")
	if text == "" {
		return time.Time{}
	}
	seconds, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		t.Fatalf("STELA_SIM_UNTIL=%q: %v", text, err)
	}
	return time.Unix(seconds, 0)
}

// wallClock returns the real time, even if time.Now is virtual.
func wallClock() time.Time {
	var now syscall.Timeval
	if err := syscall.Gettimeofday(&now); err != nil {
		panic(err)
	}
	return time.Unix(now.Unix())
}

// simulate runs the seeds returned by next, in parallel on all processors, with the test binary at path. The
// seeds finish soon after until, unless it is zero. onResult is called with each result, one at a time, until it
// returns false.
func simulate(t *testing.T, path string, next func() (uint64, bool), names string, until time.Time, onResult func(*Result) bool) {
	t.Helper()
	var mu sync.Mutex // guards next and onResult
	var group sync.WaitGroup
	done := false
	for range runtime.GOMAXPROCS(0) {
		group.Go(func() { // ends when there are no more seeds
			for {
				mu.Lock()
				seed, ok := next()
				ok = ok && !done
				mu.Unlock()
				if !ok {
					return
				}
				result := runSeed(t.Context(), path, seed, names, until)
				mu.Lock()
				done = done || !onResult(result)
				mu.Unlock()
			}
		})
	}
	group.Wait()
}

// runSeed runs a seed in its own process.
func runSeed(ctx context.Context, path string, seed uint64, names string, until time.Time) *Result {
	end, text := time.Now().Add(hangsAfter), ""
	if !until.IsZero() {
		text = fmt.Sprint(until.Unix())
		if last := until.Add(2 * seedGracePeriod); last.Before(end) {
			end = last
		}
	}
	short := time.Until(end) < hangsAfter-time.Minute
	ctx, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	command := exec.CommandContext(ctx, path, "-test.run=^TestSim$", "-test.timeout=0")
	command.Env = append(os.Environ(), fmt.Sprint("STELA_SIM_CHILD=", seed), "STELA_SIM_FAULTS="+names, "STELA_SIM_UNTIL="+text, "GOMAXPROCS=1", "GOGC=200")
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
	if short && ctx.Err() != nil {
		return &Result{Seed: seed, Unfinished: true} // too slow, or it hangs
	}
	// The process has panicked or hung.
	output.Write(errors.Bytes())
	file := filepath.Join(os.TempDir(), fmt.Sprintf("stela-sim-%d.txt", seed))
	if failed := os.WriteFile(file, output.Bytes(), 0o644); failed != nil {
		file = failed.Error()
	}
	beginning, _, _ := strings.Cut(output.String(), "\n\n")
	return &Result{Seed: seed, Violations: []string{fmt.Sprintf("process failed: %v; output in %s: %s", err, file, beginning[:min(len(beginning), 2000)])}}
}

func chosenSeeds(t *testing.T) (first, last uint64) {
	text := os.Getenv("STELA_SIM_SEEDS")
	if text == "" {
		return 1, 0
	}
	from, to, both := strings.Cut(text, "-")
	first, err := strconv.ParseUint(from, 10, 64)
	if err != nil {
		t.Fatalf("STELA_SIM_SEEDS=%q: %v", text, err)
	}
	if !both {
		return first, first
	}
	if last, err = strconv.ParseUint(to, 10, 64); err != nil {
		t.Fatalf("STELA_SIM_SEEDS=%q: %v", text, err)
	}
	return first, last
}

// totals are the combined results of several seeds.
type totals struct {
	Result
	seeds      int
	failed     []uint64
	unfinished []string
}

func newTotals() *totals { return &totals{Result: Result{Faults: map[string]int{}}} }

func (t *totals) add(r *Result) {
	t.seeds++
	t.Virtual += r.Virtual
	t.Acks += r.Acks
	t.Reads += r.Reads
	t.Appends += r.Appends
	for name, n := range r.Faults {
		t.Faults[name] += n
	}
	if len(r.Violations) > 0 {
		t.failed = append(t.failed, r.Seed)
	}
	if r.Unfinished {
		t.unfinished = append(t.unfinished, fmt.Sprintf("%s (at %.0f s)", rerunCommand(r.Seed), r.Virtual.Seconds()))
	}
}

func (t *totals) text(elapsed time.Duration) string {
	var b strings.Builder
	fmt.Fprintf(&b, "simulation: %.1f cluster-hours in %.0f s, %d seeds, %d acks, %d reads, %d conditional appends\nfaults:", t.Virtual.Hours(), elapsed.Seconds(), t.seeds, t.Acks, t.Reads, t.Appends)
	for _, name := range slices.Sorted(maps.Keys(t.Faults)) {
		fmt.Fprintf(&b, " %s %d,", name, t.Faults[name])
	}
	fmt.Fprintf(&b, "\nseeds with violations: %d", len(t.failed))
	for _, seed := range t.failed {
		fmt.Fprintf(&b, "\n  %s", rerunCommand(seed))
	}
	if len(t.unfinished) > 0 {
		fmt.Fprintf(&b, "\nunfinished at the time limit, and not checked:\n  %s", strings.Join(t.unfinished, "\n  "))
	}
	return b.String()
}
