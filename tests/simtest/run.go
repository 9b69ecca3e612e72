package simtest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// episodes is the number of episodes with faults, and faultFreeTime the maximum time before each of them.
	episodes      = 8
	faultFreeTime = 10 * time.Minute
	// recoverWithin is how soon every partition must accept writes after all faults have ended and all nodes
	// are ready.
	recoverWithin = time.Minute
	// readWithin limits the time for reading everything at the end.
	readWithin = 10 * time.Minute
	// caughtUpWithin is how long a node needs to reconnect and catch up after the last fault.
	caughtUpWithin = 10 * time.Second
	// scrubbedWithin is how long the scrubber needs to find and repair all damage: a pause and two passes.
	scrubbedWithin = 20 * time.Minute
)

// Result is the result of a seed.
type Result struct {
	Seed       uint64         `json:"seed"`
	Virtual    time.Duration  `json:"virtual"`
	Linked     time.Duration  `json:"linked"` // the part of Virtual in which the first link ran
	Calm       time.Duration  `json:"calm"`   // the part of Virtual in which regions were checked for elections
	Faults     map[string]int `json:"faults"` // number of faults by type
	Acks       int            `json:"acks"`
	Reads      int            `json:"reads"`
	Appends    int            `json:"appends"`
	Deliveries int            `json:"deliveries"` // by queues
	Restores   int            `json:"restores"`
	Gathered   int            `json:"gathered"` // runs, between the episodes
	Tier       map[string]int `json:"tier"`     // counts what has happened to slices
	Violations []string       `json:"violations"`
	Events     []string       `json:"events"`
}

// run is the simulation of one seed.
type run struct {
	*Result
	cluster *Cluster
	work    *Workload
	random  *rand.Rand
	start   time.Time

	converted   []*convertedTopic // one for each episode with busy clients
	subscribers []*subscriber     // nil after they were checked
	erased      []*person         // one for every other episode
	backups     *backups          // nil without a continuous backup
	operator    *operator         // nil if the nodes do not change
	tiering     *tiering          // nil without a tier
	final       Final

	progress io.Writer // receives the events as they happen

	mu sync.Mutex // guards Result during an episode
}

// Besides the types of faults, a run may name these. They draw from random sources of their own, so a seed
// has the same faults with and without them.
const (
	withBackups     = "backups"
	withNodeChanges = "node-changes"
)

// Run simulates a cluster with the faults selected by the seed. names restricts the types of faults; if it is
// empty, all are used.
func Run(ctx context.Context, seed uint64, names []string, logger *slog.Logger, progress io.Writer) *Result {
	r := &run{
		Result: &Result{Seed: seed, Faults: map[string]int{}, Tier: map[string]int{}},
		random: rand.New(rand.NewPCG(seed, 1)), start: time.Now(), progress: progress,
	}
	shards := 1 + r.random.IntN(2)
	if slices.Contains(names, withRegions) || slices.ContainsFunc(names, isRegionFault) {
		r.logEvent("the regions have %v nodes", layoutOf(seed))
		r.cluster = newRegionalCluster(layoutOf(seed), shards, logger)
	} else {
		r.cluster = NewCluster(3, shards, logger)
	}
	r.configure()
	if len(names) > 0 && !slices.ContainsFunc(names, func(name string) bool { return !isScenario(name) }) {
		r.runScenarios(ctx, names)
		r.Virtual = time.Since(r.start)
		return r.Result
	}
	r.simulate(ctx, names)
	r.runScenarios(ctx, names)
	return r.Result
}

// configure chooses the settings of the nodes.
func (r *run) configure() {
	seed := r.Seed
	if seed >= firstTieredSeed {
		r.tiering = r.useTier()
	}
	if seed >= firstGatheringSeed && (seed < firstTieredSeed || seed%7 < 2) {
		r.cluster.shards, r.cluster.gathersLeaders = 3, true
	}
	if r.cluster.heartbeat = heartbeatOf(seed); r.cluster.heartbeat != 0 {
		r.logEvent("the heartbeat timeout is %s", r.cluster.heartbeat)
	}
	if seed%2 == 0 {
		r.cluster.SnapshotOften()
	}
	if seed%4 != 3 {
		r.cluster.RelocateSoon()
	}
	if seed%5 < 2 {
		r.cluster.KeepRecent()
	}
	if seed%3 == 0 {
		r.cluster.Direct()
	}
}

// simulate runs the episodes, and then the restores.
func (r *run) simulate(ctx context.Context, names []string) {
	seed, logger := r.Seed, r.cluster.logger
	isNamed := func(name string) bool {
		if slices.Equal(names, []string{withRegions}) { // The careless restore has a cluster of its own, without regions.
			return name != withCarelessRestore
		}
		return len(names) == 0 || slices.Contains(names, name)
	}
	if isNamed(withBackups) || isNamed(withCarelessStore) {
		r.backups = r.backUp()
		if isNamed(withCarelessStore) {
			r.backups.careless = rand.New(rand.NewPCG(seed, 402))
		}
	}
	if isNamed(withNodeChanges) {
		r.operator = &operator{run: r, cluster: r.cluster, random: rand.New(rand.NewPCG(seed, 500))}
	}
	all := faults()
	if r.cluster.regions != nil { // They get about a third of the episodes.
		all = append(all, slices.Repeat(regionFaults(), 4)...)
	}
	kinds := slices.DeleteFunc(slices.Clone(all), func(f fault) bool { return !isNamed(f.name) })
	if len(kinds) == 0 {
		kinds = all
	}
	err := r.runEpisodes(ctx, kinds)
	r.Violations = append(r.Violations, r.cluster.Problems()...)
	r.Virtual = time.Since(r.start)
	if err == nil && len(r.Violations) == 0 && r.backups != nil {
		err = r.backups.check(ctx, &r.final)
	}
	if err == nil && len(r.Violations) == 0 && isNamed(withCarelessRestore) {
		err = randomRollback(seed).check(ctx, logger)
	}
	if err != nil {
		r.Violations = slices.Insert(r.Violations, 0, err.Error())
	}
}

// isScenario reports whether a name selects something that has a cluster of its own and needs no episodes.
func isScenario(name string) bool {
	return slices.Contains([]string{withCarelessNodes, withTierCapacity, withLink, withShortLink, withRegionLoad, withCalmRegions, withTakeOver, withSchemas}, name) ||
		slices.ContainsFunc(drills, func(d drill) bool { return d.name == name })
}

// runScenarios runs those that are named. Without names, a tiered seed runs two of the drills.
func (r *run) runScenarios(ctx context.Context, names []string) {
	if len(r.Violations) == 0 && (len(names) == 0 || slices.Contains(names, withCarelessNodes)) {
		r.misuseNodes(ctx)
	}
	chosen := slices.DeleteFunc(slices.Clone(drills), func(d drill) bool { return !slices.Contains(names, d.name) })
	if len(names) == 0 && r.tiering != nil {
		order := rand.New(rand.NewPCG(r.Seed, 701)).Perm(len(drills))
		chosen = []drill{drills[order[0]], drills[order[1]]}
	}
	var err error
	if len(r.Violations) == 0 && len(chosen) > 0 {
		err = r.runDrills(ctx, chosen)
	}
	if err == nil && slices.Contains(names, withTierCapacity) {
		err = r.exceedDisks(ctx)
	}
	if err == nil && slices.Contains(names, withRegionLoad) {
		err = r.loadRegions(ctx)
	}
	if err == nil && slices.Contains(names, withCalmRegions) {
		err = r.keepRegionsCalm(ctx)
	}
	if err == nil && slices.Contains(names, withTakeOver) {
		err = r.runTakeOver(ctx)
	}
	if err == nil && slices.Contains(names, withSchemas) {
		err = r.runSchemas(ctx)
	}
	if err == nil && slices.Contains(names, withLink) {
		err = r.runLink(ctx, 3, 6*time.Minute)
	}
	if err == nil && slices.Contains(names, withShortLink) {
		err = r.runLink(ctx, 1, time.Minute)
	}
	if err != nil {
		r.Violations = append(r.Violations, err.Error())
	}
}

// withStoreFaults runs an episode while the stores of the backup and of the tier may fail.
func (r *run) withStoreFaults(ctx context.Context, episode func() error) error {
	return r.backups.during(ctx, func() error { return r.tiering.during(ctx, episode) })
}

func (r *run) logEvent(format string, arguments ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	line := fmt.Sprintf("%10.3fs ", time.Since(r.start).Seconds()) + fmt.Sprintf(format, arguments...)
	r.Events = append(r.Events, line)
	fmt.Fprintln(r.progress, line)
}

func (r *run) runEpisodes(ctx context.Context, kinds []fault) error {
	if err := r.bootAll(); err != nil {
		return err
	}
	history := NewHistory()
	r.work = r.cluster.NewWorkload(history, r.Seed)
	if err := r.work.Create(ctx); err != nil {
		return err
	}
	if r.pinsLeaders() {
		if err := r.pinLeaders(ctx, homeRegion); err != nil {
			return err
		}
	}
	r.work.Start(3, 2)
	var unsubscribe func()
	r.subscribers, unsubscribe = r.work.subscribe(ctx)
	defer unsubscribe()
	var cached *person
	if r.Seed%5 == 0 && r.tiering == nil {
		cached = &person{stream: "person-cached"}
		if err := cached.write(ctx, r.work, "first"); err != nil {
			return err
		}
	}
	for number := range episodes {
		if number%2 == 0 { // This leaves an episode in which the person's first event may be moved.
			r.erased = append(r.erased, &person{stream: fmt.Sprint("person-", number)})
			if err := r.erased[number/2].write(ctx, r.work, "first"); err != nil {
				return err
			}
		}
		before := r.work.gatheredRuns(ctx)
		if err := r.idle(ctx, time.Duration(r.random.Int64N(int64(faultFreeTime)))); err != nil {
			return err
		}
		r.Gathered += max(0, r.work.gatheredRuns(ctx)-before)
		if err := r.withStoreFaults(ctx, func() error { return r.episode(ctx, number, kinds) }); err != nil {
			return err
		}
		if r.operator != nil && r.operator.random.IntN(6) == 0 {
			if err := r.withStoreFaults(ctx, func() error { return r.operator.changeNodes(ctx) }); err != nil {
				return err
			}
		}
		if len(r.cluster.Problems()) > 0 {
			return nil
		}
	}
	if cached != nil {
		if err := r.eraseCachedPerson(ctx, cached); err != nil {
			return err
		}
	}
	r.work.Stop()
	if err := r.checkConservation(ctx, kinds); err != nil {
		return err
	}
	if err := r.checkHistory(ctx, history); err != nil {
		return err
	}
	unsubscribe()
	r.subscribers = nil
	r.Acks, r.Reads, r.Appends = history.Counts()
	r.Deliveries = history.DeliveryCount()
	if r.Acks == 0 || r.Reads == 0 {
		return fmt.Errorf("the workload did nothing: %d acks, %d reads, %d appends", r.Acks, r.Reads, r.Appends)
	}
	return r.checkReplicas(ctx, history)
}

func (r *run) bootAll() error {
	for _, m := range r.cluster.machines {
		if err := r.cluster.Boot(m.id); err != nil {
			return err
		}
	}
	return nil
}

// checkHistory reads all topics and compares them with what the clients were told.
func (r *run) checkHistory(ctx context.Context, history *History) error {
	limited, cancel := context.WithTimeout(ctx, readWithin)
	defer cancel()
	final, err := r.work.ReadAll(limited)
	if err != nil {
		return err
	}
	r.final = final
	r.Violations = append(r.Violations, history.Check(final)...)
	for _, s := range r.subscribers {
		if err := s.check(final.Streams); err != nil {
			r.Violations = append(r.Violations, err.Error())
		}
	}
	if r.tiering != nil {
		if err := r.tiering.archive.check(limited); err != nil {
			return err
		}
	}
	for _, q := range r.work.cleaned {
		if err := q.check(limited, r.work); err != nil {
			r.Violations = append(r.Violations, err.Error())
		}
	}
	for _, p := range r.erased {
		if err := p.check(limited, r); err != nil {
			r.Violations = append(r.Violations, err.Error())
		}
	}
	for _, topic := range r.converted {
		if err := topic.check(limited, r.work); err != nil {
			r.Violations = append(r.Violations, err.Error())
		}
	}
	return nil
}

// checkReplicas stops the cluster and compares its logs.
func (r *run) checkReplicas(ctx context.Context, history *History) error {
	time.Sleep(caughtUpWithin) // a former leader may still have entries that were never committed
	if r.Faults["flipped-bit"] > 0 {
		time.Sleep(scrubbedWithin) // the replicas are read separately, so other nodes cannot provide damaged entries
	}
	if err := r.work.changeMetadata(ctx); err != nil {
		return fmt.Errorf("change the metadata: %w", err)
	}
	objects := r.cluster.tier.copy()
	if err := r.cluster.StopAll(); err != nil {
		return fmt.Errorf("stop: %w", err)
	}
	if err := r.cluster.CompareQueueRows(); err != nil {
		r.Violations = append(r.Violations, err.Error())
	}
	differences, lastCopies, err := r.cluster.CompareReplicas()
	r.Violations = append(r.Violations, differences...)
	if err == nil && objects != nil {
		err = r.checkSlices(objects)
	}
	if err != nil || lastCopies == 0 || len(r.Violations) > 0 {
		return err
	}
	if lastCopies > r.Faults["flipped-bit"] {
		return fmt.Errorf("%d entries are damaged after %d flipped bits", lastCopies, r.Faults["flipped-bit"])
	}
	// Damage in the last copy of an entry does no harm only if the entry is dead.
	r.logEvent("%d damaged entries have no other copy: reading everything again", lastCopies)
	if err := r.bootAll(); err != nil {
		return err
	}
	return errors.Join(r.checkHistory(ctx, history), r.cluster.StopAll())
}

// episode runs one to three simultaneous faults and waits until the cluster has recovered.
func (r *run) episode(ctx context.Context, number int, kinds []fault) error {
	var errs []string
	var group sync.WaitGroup
	start := func(f fault) {
		random := rand.New(rand.NewPCG(r.random.Uint64(), 4))
		group.Go(func() { // ends with the fault
			sleepRandom(random, 20*time.Second)
			if err := r.inject(f, random); err != nil {
				r.mu.Lock()
				defer r.mu.Unlock()
				errs = append(errs, err.Error())
			}
		})
	}
	first := kinds[r.random.IntN(len(kinds))]
	r.work.SetBusy(!first.calm)
	defer r.work.SetBusy(false)
	fills := r.random.IntN(3) == 0 || strings.HasPrefix(first.name, "full-disk") // a full disk is noticed when the next segment is created
	if fills && !first.calm {
		group.Go(func() { // ends when everything is written or times out
			if err := r.work.Fill(ctx, fmt.Sprint("filler-", number)); err != nil {
				r.cluster.problem("fill: %v", err)
			}
		})
	}
	converted := make(chan error, 1)
	if first.calm {
		converted <- nil
	} else {
		topic := &convertedTopic{name: fmt.Sprint("converted-", number)}
		r.converted = append(r.converted, topic)
		random := rand.New(rand.NewPCG(r.Seed, uint64(100+number)))
		go func() { converted <- topic.writeAndConvert(ctx, r.work, random) }() // ends by convertWithin
	}
	erased := make(chan error, 1)
	if number%2 == 0 {
		erased <- nil
	} else {
		random := rand.New(rand.NewPCG(r.Seed, uint64(200+number)))
		// An old copy of the log brings bytes back at any moment, so only the final check applies.
		go func() { erased <- r.erased[number/2].erase(ctx, r, random, first.name != "old-log") }() // ends by eraseWithin
	}
	start(first)
	if first.scope != scopeAllNodes {
		for range r.random.IntN(3) {
			if f := kinds[r.random.IntN(len(kinds))]; f.scope == scopeOneNode {
				start(f)
			}
		}
	}
	group.Wait()
	if len(errs) > 0 {
		return fmt.Errorf("%s", strings.Join(errs, "; "))
	}
	if err := r.awaitRecovery(ctx); err != nil {
		return err
	}
	return errors.Join(<-converted, <-erased)
}

// inject runs a fault from its beginning to its end.
func (r *run) inject(f fault, random *rand.Rand) error {
	r.logEvent("%s begins", f.name)
	details, err := f.do(r.cluster, random)
	r.logEvent("%s: %s", f.name, details)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Faults[f.name]++
	if err != nil {
		return fmt.Errorf("%s: %s: %w", f.name, details, err)
	}
	return nil
}

func (r *run) awaitRecovery(ctx context.Context) error {
	if err := r.cluster.AwaitQuiescence(); err != nil {
		return err
	}
	if err := r.work.Probe(ctx, recoverWithin); err != nil {
		return err
	}
	r.logEvent("recovered")
	return nil
}
