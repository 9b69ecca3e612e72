package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// Settings configure a benchmark.
type Settings struct {
	Workloads []Config
	Peers     []*Peer // in the order in which they take turns
	Pairs     int     // number of turns of each peer
	Quick     bool    // smaller workloads and a short warm-up, only to check that everything works
	Cold      bool    // no warm-up of clusters or measurement of the disk, which would dominate a profile
	Out       string  // the directory for results and logs; new results are appended
	Data      string  // the directory for the peers' data, which is removed afterwards
	Port      int     // the first port to try

	// Repeats is how often a turn may be repeated because the hypervisor stole too much CPU time.
	Repeats int
	// Preset measures the README's rows instead of Workloads.
	Preset bool
	// TimeLimit, if set, leaves out the later rounds and the repeats that would end after it.
	TimeLimit time.Duration

	// Environment is written before the results. Run adds the description of the machine.
	Environment Environment

	// Progress, if set, is called while the benchmark runs; Finished is called with every result after it is written.
	Progress func(Progress)
	Finished func(Result)
}

// Progress describes what is running.
type Progress struct {
	Workload string
	Peer     string
	Pair     int
	Pairs    int
	Phase    string  // "start", "warm up", "measure"
	Done     float64 // share of the phase, from 0 to 1; 0 if unknown
}

// The files in Settings.Out.
const (
	ResultsFile = "results.jsonl"
	logsFolder  = "logs"
)

// runTimeout is the maximum duration of one run, which gets fillTimeout more for each stream that
// it fills.
const (
	runTimeout  = 20 * time.Minute
	fillTimeout = 250 * time.Microsecond
)

// A line is one line of ResultsFile; one of its fields is set.
type line struct {
	Environment *Environment `json:"environment,omitempty"`
	Result      *Result      `json:"result,omitempty"`
}

// A bench is one benchmark in progress. It is used from one goroutine.
type bench struct {
	Settings
	kernel   kernel
	budget   *budget
	disk     string
	results  *os.File
	versions map[string]string           // by peer; missing if the peer is not installed
	shared   map[string]*clusterInstance // by system
	serial   int                         // for unique names of directories and topics
}

// Run runs the workloads and writes each result at once. It returns an error if the benchmark itself
// fails, for example if a directory cannot be created or ctx ends. The failure of a peer is a result.
func Run(ctx context.Context, settings Settings) error {
	b := &bench{
		Settings: settings, kernel: kernel{root: "/proc"}, budget: newBudget(settings.TimeLimit),
		versions: map[string]string{}, shared: map[string]*clusterInstance{},
	}
	if err := b.open(); err != nil {
		return err
	}
	defer b.results.Close()
	defer b.closeShared()
	if err := b.recordVersions(ctx); err != nil {
		return err
	}
	for _, next := range b.rounds() {
		if err := b.runRound(ctx, next); err != nil {
			return err
		}
	}
	return nil
}

func (b *bench) open() error {
	for _, dir := range []string{filepath.Join(b.Out, logsFolder), b.Data} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return fmt.Errorf("make a directory for the benchmark: %w", err)
		}
	}
	file, err := os.OpenFile(filepath.Join(b.Out, ResultsFile), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return fmt.Errorf("open the results: %w", err)
	}
	b.results = file
	b.disk = diskOf(b.Data)
	return nil
}

// recordVersions writes the environment: the machine, and the versions of the peers that are installed.
func (b *bench) recordVersions(ctx context.Context) error {
	b.Environment.StartedAt = time.Now().UTC().Truncate(time.Second)
	b.Environment.Pairs, b.Environment.Quick = b.Pairs, b.Quick
	b.Environment.describe(b.kernel, b.disk)
	for _, peer := range b.Peers {
		info := PeerInfo{Name: peer.Name, Durability: peer.Durability}
		version, err := peer.Version(ctx)
		if err != nil {
			info.Missing = err.Error()
		} else {
			b.versions[peer.Name], info.Version = version, version
		}
		b.Environment.Peers = append(b.Environment.Peers, info)
	}
	return b.write(line{Environment: &b.Environment})
}

// runPeer runs one workload once with one peer. A failure is written as a result.
func (b *bench) runPeer(ctx context.Context, r *run) error {
	if reason := b.skipReason(r); reason != "" {
		if r.pair > 1 {
			return nil // The result of the first turn has the reason.
		}
		return r.fail("", reason)
	}
	limited, cancel := context.WithTimeout(ctx, runTimeout+time.Duration(r.config.Streams)*fillTimeout)
	defer cancel()
	err := r.run(limited)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err == nil {
		return nil
	}
	if r.peer.System != nil {
		b.stopShared(r.peer.System.Name()) // The next turn starts new processes.
	}
	return r.fail("", err.Error())
}

// skipReason returns why a run is skipped, or "".
func (b *bench) skipReason(r *run) string {
	if _, ok := b.versions[r.peer.Name]; !ok {
		i := slices.IndexFunc(b.Environment.Peers, func(p PeerInfo) bool { return p.Name == r.peer.Name })
		return b.Environment.Peers[i].Missing
	}
	switch {
	case r.peer.Workloads != nil && !slices.Contains(r.peer.Workloads, r.config.ID):
		return notSupported
	case r.peer.Program != nil && !slices.Contains(r.peer.Program.Workloads, r.config.ID):
		return notSupported
	case r.peer.System != nil && slices.Contains(stelaKinds, r.config.Kind) && !isStela(r.peer.System):
		return notSupported
	case r.peer.System != nil && (r.config.Kind == KindBackup || r.config.Kind == KindContinuous) && r.peer.System.Name() != systemStela && r.peer.Name != peerBaseline:
		return notSupported
	case r.config.Kind == KindSaga && !isStela(r.peer.System) && r.peer.Name != peerRestate:
		return notSupported
	case r.config.Kind == KindLink && r.peer.Name != peerStela:
		return notSupported
	case slices.Contains([]string{KindTiering, KindColdStream, KindColdReplay, KindDistance}, r.config.Kind) && r.peer.Name != peerStela && r.peer.Name != peerKafka:
		return notSupported
	case len(r.peer.TopicConfigs) > 0 && (r.config.NeedsOwnCluster() || r.config.Kind == KindCatchUp || r.config.Kind == KindCompact):
		return sameProcesses
	case len(r.peer.TopicConfigs) > 0 && r.config.Partitions >= manyPartitions:
		return skippedTooSlow
	}
	return ""
}

// Reasons for skipping a run. They are stored in results.
const (
	// sameProcesses: the peer differs from another only in topic configs, which make no difference for the workload.
	sameProcesses = "the same processes as without its topics' settings"
	// skippedTooSlow: the peer syncs each partition separately, and the workload has at least manyPartitions.
	skippedTooSlow = "skipped: one sync per partition makes a run take many minutes"
	// outOfTime: the round was left out for all of its peers.
	outOfTime = "a round of this workload was left out; raise --time-limit to run it"
	// notSupported: the peer cannot run the workload. Reports do not mention it.
	notSupported = "does not do this"
)

// stelaKinds are the kinds of workloads that Kafka cannot run.
var stelaKinds = []string{KindAppend, KindRelocation, KindSubscribe, KindLargeStore, KindOrders, KindScaling, KindDivided, KindEmptyDisk, KindOutage, KindBacklog, KindColdStream, KindColdReplay, KindInterfaces}

const manyPartitions = 5000

// finish writes a result and reports it.
func (b *bench) finish(result Result) error {
	if err := b.write(line{Result: &result}); err != nil {
		return err
	}
	if b.Finished != nil {
		b.Finished(result)
	}
	return nil
}

func (b *bench) write(l line) error {
	text, err := json.Marshal(l)
	if err != nil {
		return fmt.Errorf("encode a result: %w", err)
	}
	if _, err := b.results.Write(append(text, '\n')); err != nil {
		return fmt.Errorf("write a result: %w", err)
	}
	return nil
}

// ReadResults reads the results that Run has written to a directory. For each workload it returns only those of the latest
// benchmark that includes it. It also returns the environments of these benchmarks, oldest first.
// Of a repeated turn it returns one attempt.
func ReadResults(folder string) ([]Environment, []Result, error) {
	file, err := os.Open(filepath.Join(folder, ResultsFile))
	if err != nil {
		return nil, nil, fmt.Errorf("open the results: %w", err)
	}
	defer file.Close()
	var environments []Environment
	var results []Result
	var environmentOf []int // for each result, the index of its environment
	newest := map[string]int{}
	decoder := json.NewDecoder(file)
	for decoder.More() {
		var l line
		if err := decoder.Decode(&l); err != nil {
			return nil, nil, fmt.Errorf("read result %d of %s: %w", len(results)+1, file.Name(), err)
		}
		switch {
		case l.Environment != nil:
			environments = append(environments, *l.Environment)
		case l.Result != nil && len(environments) > 0:
			results, environmentOf = append(results, *l.Result), append(environmentOf, len(environments)-1)
			newest[l.Result.Workload] = len(environments) - 1
		default:
			return nil, nil, errors.New(file.Name() + " does not start with an environment")
		}
	}
	var latest []Result
	used := map[int]bool{}
	for i, result := range results {
		if environmentOf[i] == newest[result.Workload] {
			latest, used[environmentOf[i]] = append(latest, result), true
		}
	}
	var usedEnvironments []Environment
	for i, environment := range environments {
		if used[i] {
			usedEnvironments = append(usedEnvironments, environment)
		}
	}
	return usedEnvironments, calmestAttempts(latest), nil
}
