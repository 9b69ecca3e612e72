package simtest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server"
)

// withTakeOver names a scenario that runs only if it is named.
const withTakeOver = "take-over"

// fencedWithin is how long an old node may run while it can reach the new cluster.
const fencedWithin = 10 * time.Second

var (
	lagInSeconds = regexp.MustCompile(`stela_raft_follower_lag_seconds\{node="(\d+)"\} (\S+)\n`)
	lagInEntries = regexp.MustCompile(`stela_raft_follower_lag_entries\{node="(\d+)",shard="(\d+)"\} (\S+)\n`)
)

// errSlicesGone ends a run early. The simulated tier has no grace period, so a standby that was away may rightly report a loss.
var errSlicesGone = errors.New("slices are gone")

// A takeOverRun loses the home region of a cluster, lets its standby take over, and brings the region back.
type takeOverRun struct {
	*run
	standby int32
	old     []*machine

	copies    []historyAt          // of what the clients were told, the oldest first
	covered   map[string]time.Time // by shard; see promised
	reconnect func()               // ends the isolation of the home region
	wasAway   bool                 // The standby has missed a minute or more.
}

type historyAt struct {
	*History
	at time.Time
}

func (r *run) runTakeOver(ctx context.Context) error {
	random := rand.New(rand.NewPCG(r.Seed, 1100))
	layout := []regionLayout{{2, 1}, {2, 1}, {2, 1}, {4, 1}}[random.IntN(4)]
	c := newRegionalCluster(layout, 1+random.IntN(3), r.cluster.logger)
	if c.gathersLeaders = true; random.IntN(3) > 0 {
		c.SnapshotOften()
	}
	if random.IntN(3) == 0 {
		c.useTier(r.Seed)
	}
	c.RelocateSoon()
	t := &takeOverRun{
		run:     &run{Result: r.Result, cluster: c, random: random, start: r.start, progress: r.progress},
		standby: int32(len(c.machines)), old: c.machinesIn(homeRegion), covered: map[string]time.Time{},
	}
	t.logEvent("the regions have %v nodes", layout)
	defer func() { r.Violations = append(r.Violations, c.Problems()...) }()
	for _, step := range []func(context.Context) error{t.serve, t.loseHome, t.takeOver, t.checkStandby, t.returnHome, t.checkOldData} {
		if err := step(ctx); errors.Is(err, errSlicesGone) {
			t.count("the standby has missed the deletion of slices")
			return nil
		} else if err != nil {
			return err
		}
	}
	return nil
}

func (t *takeOverRun) count(event string) {
	t.logEvent("%s", event)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.Faults[event]++
}

// serve gives the cluster a past. Half of the seeds have no transactions, for which a take-over is quickest.
func (t *takeOverRun) serve(ctx context.Context) error {
	c := t.cluster
	t.work = c.NewWorkload(NewHistory(), t.Seed)
	if err := errors.Join(c.AwaitQuiescence(), t.work.Create(ctx)); err != nil {
		return err
	}
	if t.pinsLeaders() {
		if err := t.pinLeaders(ctx, homeRegion); err != nil {
			return err
		}
	}
	if t.random.IntN(2) == 0 {
		t.work.Start(3, 2)
	} else {
		t.work.startPlain()
	}
	t.erased = []*person{{stream: "person-early"}, {stream: "person-late"}}
	for _, p := range t.erased {
		if err := errors.Join(p.write(ctx, t.work, "first"), p.write(ctx, t.work, "second")); err != nil {
			return err
		}
	}
	sleepRandom(t.random, faultFreeTime)
	t.observeLag(ctx)
	t.work.SetBusy(true)
	if t.random.IntN(3) == 0 {
		if err := t.work.Fill(ctx, "filler"); err != nil {
			return err
		}
	}
	f := []fault{{name: "power", do: powerOne}, {name: "isolate", do: isolate}, {name: "power-all", do: powerAll}}[t.random.IntN(3)]
	if err := errors.Join(t.inject(f, t.random), t.awaitRecovery(ctx)); err != nil {
		return err
	}
	return t.erased[0].eraseNow(ctx, t.run, true)
}

// startPlain is Start for the clients that need no transactions.
func (w *Workload) startPlain() {
	ctx, stop := context.WithCancel(context.Background())
	w.stop = stop
	started := make(chan struct{})
	w.run(func() { w.produce(ctx, "p", func() { close(started) }) })
	<-started
	w.run(func() { w.append(ctx, "a") })
	w.run(func() { w.update(ctx) })
	w.run(func() { w.decide(ctx) })
	w.run(func() { w.consume(ctx) })
}

// loseHome ends with a stopped standby that cannot reach the home region, which may still run.
func (t *takeOverRun) loseHome(ctx context.Context) error {
	c := t.cluster
	erasing, cancel := context.WithCancel(ctx)
	erased := make(chan struct{})
	go func() { // ends with erasing
		defer close(erased)
		_ = t.erased[1].eraseNow(erasing, t.run, false) // The loss may come first.
	}()
	for range 1 + t.random.IntN(8) {
		t.observeLag(ctx)
		sleepRandom(t.random, time.Second)
	}
	if c.tight && t.random.IntN(2) == 0 {
		if err := t.interruptInstallation(ctx); err != nil {
			cancel()
			return err
		}
	}
	t.observeLag(ctx)
	if t.reconnect = c.cutOff(homeRegion); t.random.IntN(2) == 0 {
		t.count("home region loses power")
		c.crashRegion(homeRegion, t.random)
	} else {
		t.count("home region is cut off")
		sleepRandom(t.random, 10*time.Second)
		t.observeLag(ctx)
	}
	var err error
	switch t.random.IntN(3) {
	case 0:
		err = c.Stop(t.standby)
	case 1:
		c.Kill(t.standby)
	default:
		c.Crash(t.standby, t.random, randomLossPercent(t.random))
	}
	sleepRandom(t.random, 10*time.Second)
	cancel()
	<-erased
	t.work.Stop()
	t.Acks, t.Reads, t.Appends = t.work.history.Counts()
	return err
}

// interruptInstallation lets the standby fall behind, and ends its process while it catches up.
func (t *takeOverRun) interruptInstallation(ctx context.Context) error {
	c := t.cluster
	c.Kill(t.standby)
	time.Sleep(90 * time.Second)
	t.wasAway = true
	t.observeLag(ctx)
	if err := c.Boot(t.standby); err != nil {
		return err
	}
	stopped := make(chan struct{})
	c.Disk(t.standby).StopAt(1+t.random.IntN(80), func() { close(stopped) })
	select {
	case <-stopped:
	case <-time.After(fencedWithin):
	}
	c.Crash(t.standby, t.random, randomLossPercent(t.random))
	t.count("standby fails while it catches up")
	return nil
}

// observeLag notes what the clients know, and what the leaders' metrics promise about the standby.
func (t *takeOverRun) observeLag(ctx context.Context) {
	asked := time.Now()
	t.copies = append(t.copies, historyAt{t.work.history.copy(), asked})
	for _, m := range t.cluster.machines {
		if m.server == nil {
			continue
		}
		metrics, behind := t.work.scrape(ctx, m.id), math.Inf(1)
		for _, match := range lagInSeconds.FindAllStringSubmatch(metrics, -1) {
			if match[1] == fmt.Sprint(t.standby) {
				behind, _ = strconv.ParseFloat(match[2], 64) // A wrong 0 fails the check.
			}
		}
		for _, match := range lagInEntries.FindAllStringSubmatch(metrics, -1) { // These are the shards that the node leads.
			node, shard, seconds := match[1], match[2], behind
			if match[3] == "0" {
				seconds = 0
			}
			if node != fmt.Sprint(t.standby) || math.IsInf(seconds, 1) {
				continue
			}
			if covered := asked.Add(-time.Duration(seconds * float64(time.Second))); covered.After(t.covered[shard]) {
				t.covered[shard] = covered
			}
		}
	}
}

// promised returns the time before which the standby has all acknowledged writes, according to its lag.
func (t *takeOverRun) promised() time.Time {
	if len(t.covered) <= t.cluster.shards { // The standby has always led a shard.
		return time.Time{}
	}
	return slices.MinFunc(slices.Collect(maps.Values(t.covered)), time.Time.Compare)
}

// scrape returns a node's metrics, or "" if it does not respond.
func (w *Workload) scrape(ctx context.Context, node int32) string {
	web := w.webClient(nil)
	defer web.CloseIdleConnections()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://%s:%d/metrics", hostOf(node), httpPort), nil)
	if err != nil {
		panic("BUG: " + err.Error())
	}
	response, err := web.Do(request)
	if err != nil {
		return ""
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body) // The whole lines are still right.
	return string(text)
}

// takeOver recovers the standby, in some seeds again after a power failure.
func (t *takeOverRun) takeOver(context.Context) error {
	c, disk := t.cluster, t.cluster.Disk(t.standby)
	if err := c.compareRecoveries(t.standby); err != nil {
		return err
	}
	run := func(storage log.FS) (*server.Recovery, error) {
		return server.Recover(server.RecoverConfig{
			Data: dataFolder, Storage: storage, Logger: c.logger, Tier: tierOf(storeClient{store: c.tier}), Accept: true,
			TakeOver: &server.TakeOver{Network: c.Pipes.Host(hostOf(t.standby))},
		})
	}
	if t.random.IntN(4) == 0 {
		storage, ended := disk.StartProcess(), make(chan struct{}, 2)
		disk.StopAt(1+t.random.IntN(150), func() { ended <- struct{}{} })
		go func() { // may never end, like the goroutines of any process that a fault has ended
			_, _ = run(storage)
			ended <- struct{}{}
		}()
		<-ended
		disk.Crash(t.random, randomLossPercent(t.random))
		t.count("power fails during the take-over")
	}
	found, err := run(disk.StartProcess())
	if disk.Detach(); err != nil {
		return err
	}
	if len(found.Records) > 0 && c.tier != nil && t.wasAway && !found.Quick {
		return errSlicesGone
	}
	if len(found.Records) > 0 {
		return fmt.Errorf("the standby has lost no file, and the take-over reports %+v", found.Records)
	}
	t.count(map[bool]string{true: "quick take-over", false: "full take-over"}[found.Quick])
	if slices.ContainsFunc(slices.Collect(maps.Values(found.Leftovers)), func(entries []record.Index) bool { return len(entries) > 0 }) {
		t.count("take-over with entries of an unfinished snapshot")
	}
	if t.random.IntN(2) == 0 { // Otherwise the standby keeps the old nodes in its flags.
		c.machine(t.standby).flags = func(config *server.Config) { config.Peers, config.Cluster = nil, clusterAddress(t.standby) }
	}
	return c.Boot(t.standby)
}

func clusterAddress(node int32) string { return fmt.Sprintf("%s:%d", hostOf(node), clusterPort) }

// clientsOf returns a workload that knows only one node.
func (t *takeOverRun) clientsOf(node int32, history *History) *Workload {
	w := t.cluster.NewWorkload(history, t.Seed)
	w.brokers, w.httpAddresses = w.brokers[node-1:node], w.httpAddresses[node-1:node]
	return w
}

// checkStandby compares the new cluster with what the lag has promised, and with the finished erasures.
func (t *takeOverRun) checkStandby(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readWithin)
	defer cancel()
	// Until the old nodes are removed, the new cluster may name them to its clients.
	defer t.cluster.cutOffClientsFrom(t.old)()
	w := t.clientsOf(t.standby, nil)
	if err := w.Probe(ctx, recoverWithin); err != nil {
		return err
	}
	final, err := w.readLogs(ctx)
	if err != nil {
		return err
	}
	known := NewHistory()
	for _, copied := range t.copies {
		if copied.at.Before(t.promised()) {
			known = copied.History
		}
	}
	maps.DeleteFunc(known.transfers, func(_ string, t transfer) bool { return t.unknown }) // It may have ended later, and be torn.
	all := t.work.history
	for at, value := range all.acked {
		if all.ackedAt[at].Before(t.promised()) {
			known.acked[at] = value
		}
	}
	t.logEvent("the lag promises %d of %d acknowledged records", len(known.acked), len(all.acked))
	t.Faults["records that the lag has promised"] += len(known.acked)
	known.checkLogs(&final)
	t.Violations = append(t.Violations, known.violations...)
	t.final = final
	for _, p := range t.erased {
		if p.erasedAt.IsZero() {
			continue
		}
		if err := p.check(ctx, &run{cluster: t.cluster, work: w}); err != nil {
			return err
		}
	}
	return nil
}

func (c *Cluster) cutOffClientsFrom(machines []*machine) (undo func()) {
	var undos []func()
	for _, m := range machines {
		undos = append(undos, c.partition(m.id, []string{clientHost}))
	}
	return func() {
		for _, undo := range undos {
			undo()
		}
	}
}

// returnHome brings the old nodes back while the new cluster takes writes, and perhaps has a second node.
func (t *takeOverRun) returnHome(ctx context.Context) error {
	c := t.cluster
	defer c.cutOffClientsFrom(t.old)()
	if t.random.IntN(2) == 0 {
		if err := t.join(); err != nil {
			return err
		}
	}
	history := NewHistory()
	w := t.clientsOf(t.standby, history)
	producing, stop := context.WithCancel(ctx)
	w.stop = stop
	started := make(chan struct{})
	w.run(func() { w.produce(producing, "new", func() { close(started) }) })
	<-started
	sleepRandom(t.random, faultFreeTime)
	w.SetBusy(true)
	err := t.fenceOldNodes()
	if w.Stop(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, readWithin)
	defer cancel()
	if err := errors.Join(c.AwaitReady(readyTimeout), w.Probe(ctx, recoverWithin)); err != nil {
		return err
	}
	final, err := w.readLogs(ctx)
	if err != nil {
		return err
	}
	history.checkLogs(&final)
	t.Violations = append(t.Violations, history.violations...)
	for partition, values := range t.final.Partitions {
		if !isPrefix(values, final.Partitions[partition]) {
			return fmt.Errorf("LOST: partition %d has changed since the take-over", partition)
		}
	}
	return nil
}

func (t *takeOverRun) join() error {
	c := t.cluster
	m := &machine{id: t.standby + 1, disk: NewDisk()}
	m.flags = func(config *server.Config) {
		config.Peers, config.Cluster, config.Join = nil, clusterAddress(m.id), []string{clusterAddress(t.standby)}
	}
	c.place(hostOf(m.id), c.regionOf(t.standby))
	c.machines = append(c.machines, m)
	t.count("a node joins the new cluster")
	if err := c.Boot(m.id); err != nil {
		return err
	}
	return c.AwaitReady(readyTimeout)
}

// fenceOldNodes checks that each old node stops once it reaches the new cluster, and stays down when it no longer does.
func (t *takeOverRun) fenceOldNodes() error {
	c := t.cluster
	for _, m := range t.old {
		m.misused = true
		c.ExpectFailure(m.id)
		if t.random.IntN(2) == 0 {
			if err := c.Boot(m.id); err != nil {
				return err
			}
		}
	}
	sleepRandom(t.random, 20*time.Second)
	restartsFirst := t.random.IntN(3) == 0
	if restartsFirst { // The new cluster starts while the old one runs.
		c.Crash(t.standby, t.random, randomLossPercent(t.random))
	}
	if t.reconnect(); restartsFirst {
		sleepRandom(t.random, 5*time.Second)
		if err := c.Boot(t.standby); err != nil {
			return err
		}
	}
	for _, m := range t.old {
		err := c.Boot(m.id)
		if err == nil {
			time.Sleep(fencedWithin)
			err = c.Died(m.id)
		}
		if !isFenced(err) {
			return errors.Join(fmt.Errorf("node %d is not fenced after its return", m.id), err)
		}
		t.count("an old node is fenced")
		c.Kill(m.id)
		m.disk.Crash(t.random, randomLossPercent(t.random))
	}
	defer c.cutOff(homeRegion)()
	for _, m := range t.old {
		_, err := server.Recover(server.RecoverConfig{Data: dataFolder, Storage: m.disk.StartProcess(), Accept: true})
		if m.disk.Detach(); !isFenced(err) {
			return errors.Join(fmt.Errorf("node %d was fenced, and a careless recovery is not refused", m.id), err)
		}
		err = c.Boot(m.id)
		if m.disk.Detach(); !isFenced(err) {
			return errors.Join(fmt.Errorf("node %d was fenced, and does not say so at its next start", m.id), err)
		}
	}
	return nil
}

func isFenced(err error) bool {
	_, ok := errors.AsType[*server.FencedError](err)
	return ok
}

// checkOldData checks that the fenced nodes still have every record that their cluster has acknowledged.
func (t *takeOverRun) checkOldData(context.Context) error {
	ends := make([]int64, workPartitions)
	for _, m := range t.old {
		found, err := server.PreviewRecovery(server.RecoverConfig{Data: dataFolder, Storage: m.disk.StartProcess(), Tier: tierOf(storeClient{store: t.cluster.tier})})
		if err == nil {
			err = found.Close()
		}
		if m.disk.Detach(); err != nil {
			return fmt.Errorf("recover the fenced node %d: %w", m.id, err)
		}
		for partition, end := range found.Ends[workTopic] {
			ends[partition] = max(ends[partition], int64(end))
		}
	}
	for at, value := range t.work.history.acked {
		if at.offset >= ends[at.partition] {
			return fmt.Errorf("LOST: %s was acknowledged at %d/%d, and the fenced nodes end at %d", value, at.partition, at.offset, ends[at.partition])
		}
	}
	return nil
}
