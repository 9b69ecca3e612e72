package benchcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/bench"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

// benchPort is the first port that is tried.
const benchPort = 23000

const (
	// drawEvery is the interval between updates of the progress line.
	drawEvery = 200 * time.Millisecond
	// progressInterval is the same if the output is not a terminal.
	progressInterval = 30 * time.Second
	// clientGC is GOGC of the client.
	clientGC = 400
	// minRecords leaves the smaller node of interfaces ten records, even with --quick.
	minRecords = 1000
)

type benchRun struct {
	*cli.Globals
	peers   []string
	pairs   int
	quick   bool
	out     string
	data    string
	port    int
	size    cli.ByteCount
	profile bool

	seed    uint64 // This and the next two configure the workload interfaces.
	records int64
	cells   string

	preset    bool
	timeLimit time.Duration

	drawn   time.Time // last update of the progress line
	columns int       // its length
}

func newBenchRun(g *cli.Globals) *cobra.Command {
	c := &benchRun{Globals: g}
	cmd := &cobra.Command{
		Use:   "run WORKLOAD... | all | readme",
		Short: "Run workloads against peers, in turn",
		Long: `Run workloads against peers, in turn: A B C, A B C, and so on, --pairs times.
Each result is appended to ` + bench.ResultsFile + ` in --out immediately, so
Ctrl-C loses nothing. 'stela bench report' writes tables and plots. Kafka is
warmed up with 8 GB of records, because a cold JVM is two to three times slower,
and Stela with 1 GB. A turn in which the hypervisor stole more than 5 % of the
CPU time is repeated, at most twice.

'readme' measures the README's rows with their peers. Every row gets three
rounds, or only one after --time-limit.

Keep the machine otherwise idle. Each row of the output is one run.`,
		Example: `  stela bench run readme
  stela bench run bulk no-linger --peers stela,kafka,kafka-sync,nats,postgres
  stela bench run all --peers all --pairs 5
  stela bench run one-in-flight --quick
  stela bench run appends --profile && go tool pprof -top stela-bench/profiles/node-*.cpu`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			names, err := c.applyPreset(args, cmd.Flags().Changed)
			if err != nil {
				return err
			}
			return c.run(cmd.Context(), names)
		},
	}
	flags := cmd.Flags()
	flags.StringSliceVar(&c.peers, "peers", []string{"stela"}, "peer `names` from 'stela bench list', or all")
	flags.IntVar(&c.pairs, "pairs", 5, "number of runs per peer (for readme: 3; with --quick: 1)")
	flags.DurationVar(&c.timeLimit, "time-limit", bench.PresetTimeLimit, "for readme: leave out later rounds that would end after this time; 0 for no limit")
	flags.BoolVar(&c.quick, "quick", false, "run a tenth of each workload as a smoke test; the results are not meaningful")
	flags.BoolVar(&c.profile, "profile", false, "skip the warm-up, and write CPU and blocking profiles and the results to <out>/profiles")
	flags.StringVar(&c.out, "out", benchFolder, "the `directory` for results and logs")
	flags.StringVar(&c.data, "data", "", "the `directory` for the peers' data, removed at the end (default data in --out)")
	flags.Var(&c.size, "data-bytes", "how much data recovery, queue-backlog, backup, cold-replay and mixed-reads write first; 0 for their defaults (20, 10, 2, 4 and 1.2 GB, with --quick a tenth)")
	flags.Uint64Var(&c.seed, "seed", 1, "for interfaces: the seed of the data")
	flags.Int64Var(&c.records, "records", 0, "for interfaces: the larger size, from which all others follow; 0 for 100,000")
	flags.StringVar(&c.cells, "cells", "", "for interfaces: run only the cells that match this regular `expression`, and their baselines")
	flags.IntVar(&c.port, "port", benchPort, "first port to try when looking for free ports")
	return cmd
}

// applyPreset sets the defaults of --quick and of the preset. Without the preset, it returns the workloads' names.
func (c *benchRun) applyPreset(args []string, changed func(flag string) bool) ([]string, error) {
	c.preset = slices.Contains(args, bench.PresetName)
	switch {
	case changed("pairs"):
	case c.quick:
		c.pairs = 1
	case c.preset:
		c.pairs = bench.PresetPairs
	}
	switch {
	case !c.preset && changed("time-limit"):
		return nil, command.Usagef("--time-limit applies only to readme; use --pairs to shorten other runs")
	case !c.preset:
		c.timeLimit = 0
		return args, nil
	case len(args) > 1 || c.profile || c.size > 0:
		return nil, command.Usagef("readme has fixed workloads; run it without other workloads, --profile and --data-bytes")
	case c.timeLimit < 0:
		return nil, command.Usagef("--time-limit is %v; use a positive time, or 0 for no limit", c.timeLimit)
	}
	if !changed("peers") || slices.Equal(c.peers, []string{"all"}) {
		c.peers = bench.PresetPeers()
	}
	for _, name := range c.peers {
		if !slices.Contains(bench.PresetPeers(), name) {
			return nil, command.Usagef("--peers: readme does not measure %q; choose from %s", name, strings.Join(bench.PresetPeers(), ", "))
		}
	}
	return nil, nil
}

func (c *benchRun) run(ctx context.Context, ids []string) error {
	workloads, err := bench.WorkloadsNamed(ids)
	if err != nil {
		return command.WithHint(err, "'stela bench list' lists the workloads")
	}
	peers, err := benchPeersNamed(c.peers)
	if err != nil {
		return err
	}
	if len(peers) == 0 {
		return command.Usagef("--peers is empty; name some of 'stela bench list'")
	}
	if c.pairs < 1 {
		return command.Usagef("--pairs is %d; use 1 or more", c.pairs)
	}
	if _, err := regexp.Compile(c.cells); err != nil {
		return command.Usagef("--cells: %v", err)
	}
	if c.records != 0 && c.records < minRecords {
		return command.Usagef("--records is %d; use %d or more", c.records, minRecords)
	}
	if c.quick {
		fmt.Fprintln(c.Err, "--quick: small runs of cold peers; do not quote the results")
	}
	if c.data == "" {
		c.data = filepath.Join(c.out, "data")
	}
	data, err := filepath.Abs(c.data) // peers have other working directories
	if err != nil {
		return fmt.Errorf("find the directory for data: %w", err)
	}
	for i, config := range workloads {
		if config.Kind == bench.KindElsewhere {
			fmt.Fprintf(c.Err, "%s: %s\n", config.Name, config.Title)
		}
		if c.size > 0 && slices.Contains([]string{bench.KindRecovery, bench.KindBacklog, bench.KindBackup, bench.KindColdReplay, bench.KindMixed}, config.Kind) {
			workloads[i] = config.WithPrefill(int64(c.size))
		}
		if config.Kind == bench.KindInterfaces {
			workloads[i].Seed, workloads[i].Records, workloads[i].Cells = c.seed, cmp.Or(c.records, config.Records), c.cells
		}
	}
	if c.profile {
		stop, err := c.startProfiles(workloads, peers)
		if err != nil {
			return err
		}
		defer stop()
	}
	// Collect the client's garbage rarely, so that its cost does not distort the results of the peers.
	debug.SetGCPercent(clientGC)
	repeats := bench.MaxRepeats
	if c.quick || c.profile {
		repeats = 0
	}
	info := cli.CurrentVersion()
	err = bench.Run(ctx, bench.Settings{
		Workloads: workloads, Peers: peers, Pairs: c.pairs, Quick: c.quick, Cold: c.profile, Out: c.out, Data: data, Port: c.port,
		Preset: c.preset, TimeLimit: c.timeLimit, Repeats: repeats,
		Environment: bench.Environment{Command: commandLine(), Commit: commitOf(ctx, info), Version: info.Version},
		Progress:    c.progress, Finished: c.finished,
	})
	c.clear()
	if errors.Is(err, context.Canceled) {
		fmt.Fprintf(c.Err, "stopped; what was measured is in %s\n", filepath.Join(c.out, bench.ResultsFile))
		return command.ErrAlreadyReported
	}
	if err == nil && c.Output == "table" {
		fmt.Fprintf(c.Err, "results are in %s; see 'stela bench report --help'\n", filepath.Join(c.out, bench.ResultsFile))
	}
	return err
}

// startProfiles starts the client's profiles, and has the nodes write theirs. The results go to the same directory, so that they do
// not replace measurements.
func (c *benchRun) startProfiles(workloads []bench.Config, peers []*bench.Peer) (stop func(), err error) {
	stela, ok := peers[0].System.(*bench.Stela)
	if !ok || stela.Baseline || len(peers) > 1 {
		return nil, command.Usagef("--profile works for one peer of this build; use --peers stela or --peers stela-tls")
	}
	for _, config := range workloads {
		startsOnce := len(workloads) == 1 && slices.Contains([]string{bench.KindLargeStore, bench.KindFleet, bench.KindInterfaces}, config.Kind)
		if config.NeedsOwnCluster() && !startsOnce {
			return nil, command.Usagef("--profile: %s starts nodes again, which replaces their profiles; leave it out", config.Name)
		}
	}
	if len(workloads) > 1 {
		fmt.Fprintf(c.Err, "--profile: the profiles cover %d workloads together\n", len(workloads))
	}
	c.out = filepath.Join(c.out, "profiles")
	if err := os.MkdirAll(c.out, 0o755); err != nil {
		return nil, fmt.Errorf("make a directory for profiles: %w", err)
	}
	if stela.Profiles, err = filepath.Abs(c.out); err != nil {
		return nil, fmt.Errorf("find the directory for profiles: %w", err)
	}
	return cli.ProfileFiles{CPU: filepath.Join(c.out, "client.cpu"), Block: filepath.Join(c.out, "client.block")}.Start()
}

// commandLine returns the command line without the path of the binary.
func commandLine() string { return strings.Join(append([]string{"stela"}, os.Args[1:]...), " ") }

// commitOf returns the commit in the binary or, for 'go run', that of the working directory.
func commitOf(ctx context.Context, info cli.VersionInfo) string {
	if info.Commit != "unknown" {
		return info.Commit
	}
	out, err := exec.CommandContext(ctx, "git", "describe", "--always", "--dirty", "--abbrev=12", "--exclude=*").Output()
	if err != nil {
		return info.Commit
	}
	return strings.TrimSpace(string(out))
}

// progress updates the progress line. If the output is not a terminal, it prints a line at longer intervals.
func (c *benchRun) progress(p bench.Progress) {
	live := command.IsScreen(c.Err)
	every := drawEvery
	if !live {
		every = progressInterval
	}
	if time.Since(c.drawn) < every {
		return
	}
	text := fmt.Sprintf("%s %s %d/%d: %s", p.Workload, p.Peer, p.Pair, p.Pairs, p.Phase)
	if p.Done > 0 {
		text += fmt.Sprintf(" %.0f %%", 100*p.Done)
	}
	c.clear()
	c.drawn = time.Now()
	if !live {
		fmt.Fprintln(c.Err, text)
		return
	}
	fmt.Fprint(c.Err, text)
	c.columns = len(text)
}

// clear removes the progress line.
func (c *benchRun) clear() {
	if c.columns > 0 {
		fmt.Fprint(c.Err, "\r"+strings.Repeat(" ", c.columns)+"\r")
		c.columns = 0
	}
}

// finished prints one result.
func (c *benchRun) finished(r bench.Result) {
	c.clear()
	if c.Output != "table" {
		if err := json.NewEncoder(c.Out).Encode(r); err != nil {
			fmt.Fprintf(c.Err, "print a result: %v\n", err)
		}
		return
	}
	fmt.Fprintln(c.Out, bench.Summary(r))
}
