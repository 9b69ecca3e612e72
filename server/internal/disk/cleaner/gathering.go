package cleaner

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

const (
	// gatherTurn bounds a turn of gathering, and is the shortest pause after it. Each rewrite makes
	// the index flush its buffer, so rewrites are cheaper in bursts.
	gatherTurn = 5 * time.Second
	// restPerSearch lengthens that pause, up to maxGatherRest, so that a node with thousands of busy
	// partitions spends little time on finding out what is due.
	restPerSearch = 30
	maxGatherRest = 30 * time.Second
	// A node may copy minGatherRate bytes a second, or the log's growth divided by gatherDivisor if
	// that is more. It saves up at most maxGatherCredit.
	minGatherRate   = 1 << 20
	gatherDivisor   = 20
	maxGatherCredit = 64 << 20
	// runsPerTurn is about how many runs a turn examines. A new leader goes through all of them once.
	runsPerTurn = 2 << 20
)

// gathering is the compactor's memory of copying small runs next to each other, so that a replay
// needs few reads. See "Gathering" in server/DESIGN.md.
type gathering struct {
	cursors    map[record.Partition]*gatherCursor
	nextTurn   time.Time
	unfinished bool // the last turn has left work
	// hasLed says that the last turn has taken the Appended sums. Otherwise they may span days, and an
	// import's share of them would hide the small runs that have followed it.
	hasLed bool

	credit   int64     // bytes that may be copied; the last entry can make it negative
	earnedAt time.Time // when credit was last added to
	ingested int64     // CompactorConfig.IngestedBytes at that time
}

// hasBacklog reports whether a turn should start although the log does not grow.
func (g *gathering) hasBacklog() bool { return g.unfinished && !time.Now().Before(g.nextTurn) }

func (g *gathering) earn(ingested int64) {
	earned := max(int64(time.Since(g.earnedAt).Seconds()*minGatherRate), (ingested-g.ingested)/gatherDivisor)
	g.credit, g.earnedAt, g.ingested = min(g.credit+earned, maxGatherCredit), time.Now(), ingested
}

// gather takes a turn, if one is due. It begins with the smallest runs, which gain most for each byte.
func (c *Compactor) gather() {
	g := &c.gathering
	if time.Now().Before(g.nextTurn) {
		return
	}
	g.earn(c.config.IngestedBytes())
	g.unfinished, c.unconfirmed = false, false
	began := time.Now()
	due := slices.DeleteFunc(c.gatherers(), func(p *gatherer) bool { return !p.rank() })
	rest := min(max(gatherTurn, restPerSearch*time.Since(began)), maxGatherRest)
	defer func() { g.nextTurn = time.Now().Add(rest) }()
	if len(due) == 0 || c.config.Pressure(c.ctx) >= log.DiskCrowded { // The originals keep their space.
		return
	}
	slices.SortStableFunc(due, func(a, b *gatherer) int { return cmp.Compare(a.firstMean, b.firstMean) })
	until := time.Now().Add(gatherTurn)
	for _, p := range due {
		for !c.isInterrupted() && p.findNext() {
			if g.credit <= 0 || time.Now().After(until) || c.config.Log.Pressure() >= log.DiskCrowded {
				g.unfinished = true
				return
			}
			if err := p.copyGroup(); err != nil {
				c.logError("cannot gather small batches", p.Partition, err)
				break
			}
		}
		p.group = nil
	}
}

// gatherers returns the partitions that this node leads and that may have something to gather.
func (c *Compactor) gatherers() (all []*gatherer) {
	view, writers := c.config.View(), c.writers()
	maps.DeleteFunc(c.gathering.cursors, func(p record.Partition, _ *gatherCursor) bool { return view.IsDeleted(p) })
	shards := map[record.Shard]Shard{}
	for _, s := range c.config.Shards() {
		shards[s.ID()] = s
	}
	for topic := range view.Topics() {
		if len(writers) > 0 && isGathered(&topic.Options) {
			all = append(all, c.gatherersOf(topic, shards, writers)...)
		}
	}
	c.gathering.hasLed = len(writers) > 0
	for _, p := range all {
		p.runsLeft = max(runsPerTurn/len(all), 2*runsPerLookup)
	}
	return all
}

func (c *Compactor) gatherersOf(topic *meta.Topic, shards map[record.Shard]Shard, writers map[record.Shard]*writer) (all []*gatherer) {
	var records record.Offset
	var growth spread
	for _, info := range topic.Partitions {
		s, w := shards[info.Shard], writers[info.Shard]
		if s == nil {
			continue
		}
		appended := s.TakeAppended(info.Partition)
		growth.include(appended.spread)
		start, end, err := s.Offsets(info.Partition)
		if err != nil || start == end { // Retention reports the error.
			continue
		}
		if records += end - start; w == nil {
			continue
		}
		cursor := c.gathering.cursors[info.Partition]
		if cursor == nil {
			cursor = &gatherCursor{}
			c.gathering.cursors[info.Partition] = cursor
		}
		if cursor.update(end) {
			p := &gatherer{writer: w, cursor: cursor, appended: appended, topicShare: float64(end - start)}
			p.Partition, p.options, p.hasStreams = info.Partition, &topic.Options, topic.Options.EventStore
			all = append(all, p)
		}
	}
	isDense := c.gathering.hasLed && growth.bytes >= minDenseBytes && growth.isDense(c.config.Log, 1)
	for _, p := range all {
		if p.topicShare /= float64(records); isDense {
			p.cursor.passOver(p.appended)
		}
	}
	return slices.DeleteFunc(all, func(p *gatherer) bool { return !p.cursor.hasEnoughRecords() })
}

// copyGroup replaces the first runs of the group, as many as fit into an entry.
func (p *gatherer) copyGroup() error {
	next, err := p.readGroup()
	if log.IsDamage(err) { // It must not hold up the rest of the partition.
		p.cursor.offset = p.group[next.Count].Last + 1
	}
	if err != nil {
		return err
	}
	resume, paused := p.config.PauseCleaner()
	if !paused {
		p.gathering.unfinished = true
		return errOutdated
	}
	defer resume()
	if p.config.IsUploading(p.Partition) {
		return errOutdated
	}
	if next.Count > 1 { // Versions can be much larger than their compressed events.
		p.gathering.credit -= int64(next.Bytes())
		if err := p.rewrite(&next, p.options); err != nil {
			return err
		}
		p.gatheredRuns.Add(int64(next.Count))
		p.gatheredBytes.Add(int64(next.Bytes()))
	}
	p.cursor.offset = next.Last.Last + 1
	return nil
}

// readGroup returns what it has read, also with an error.
func (p *gatherer) readGroup() (next Rewrite, err error) {
	entries := p.config.Log.Shard(p.ID())
	for window := range slices.Chunk(p.group, readAheadRuns) { // More reads at once would delay the log's syncs.
		entries.Announce(window, movedBytes)
		for i := range window {
			run := &window[i]
			commands, err := p.readCommands(&p.livePartition, run)
			if err != nil || next.Count > 0 && next.Bytes()+int(run.Bytes)+len(commands) > p.entryBytes() {
				return next, err
			}
			if err := p.addCopy(&next, run, commands); err != nil {
				return next, err
			}
		}
	}
	return next, nil
}
