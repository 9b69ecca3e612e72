package broker

import (
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
)

const (
	// A partition whose next record lies minAheadBytes to maxAheadBytes of the log beyond that of the partition that is furthest
	// behind waits for that one. With equal shares of each answer the partitions of a topic drift apart, and then the same part
	// of the log is read once for each. One that is further away was not started together with the others.
	minAheadBytes = 16 << 20
	maxAheadBytes = 96 << 20

	// maxPlannedRuns is shared among the partitions of a plan, but each gets the two runs that show its density.
	maxPlannedRuns = 8 << 10

	// minLargeEntryBytes is the size from which on an entry is worth two reads of its own, one for its
	// header and one for the rest.
	minLargeEntryBytes = 128 << 10
)

// A readMethod says what a fetch loads from the disk along with a run.
type readMethod uint8

const (
	readRuns    readMethod = iota // nothing else
	readEntries                   // its entry, which has the runs of neighbouring partitions
	readExtents                   // the log from its entry on
)

// A fetchPlan decides how a fetch reads the partitions that are behind. If they or their neighbours fill much of
// the log, they share its entries or extents. Otherwise the disk reads only their runs.
type fetchPlan struct {
	partitions     []plannedPartition // in the order of the request
	runs           []index.Run        // holds the runs of all partitions
	furthestBehind record.Position    // of the next record, among the partitions that share reads
}

// A plannedPartition is what a plan knows of a partition. The zero value stands for one that is not behind.
type plannedPartition struct {
	at        int         // in the request
	runs      []index.Run // from the requested offset on
	restores  uint64      // of the shard before the lookup; the runs are void once that has changed
	end       record.Offset
	rewritten bool
	density   float64 // the share of the log that its next runs fill
	method    readMethod
	announced int // how many of the runs the kernel is loading
	// until is where the fetch leaves the partition, or 0. The next plan joins the reads of further
	// small runs with those of their neighbours in other partitions.
	until record.Offset
}

func (p *plannedPartition) endsBefore(offset record.Offset) bool {
	return p.until > 0 && offset >= p.until
}

// maxRuns returns how many runs each partition may have.
func (p *fetchPlan) maxRuns() int { return max(2, maxPlannedRuns/len(p.partitions)) }

func (b *Broker) releasePlan(p *fetchPlan) {
	clear(p.partitions)
	*p = fetchPlan{partitions: p.partitions[:0], runs: p.runs[:0]}
	b.fetchPlans.Put(p)
}

// plan looks up the next runs of the partitions that are behind, and starts to load the scattered
// ones. The caller releases the result.
func (f *fetchPass) plan(request *FetchRequest) *fetchPlan {
	plan, reused := f.broker.fetchPlans.Get().(*fetchPlan)
	if !reused {
		plan = new(fetchPlan)
	}
	for i := range request.Partitions {
		if planned, behind := f.checkBehind(&request.Partitions[i]); behind {
			planned.at = i
			plan.partitions = append(plan.partitions, planned)
		}
	}
	share, density := request.MaxBytes/max(len(plan.partitions), 1), 0.0
	for i := range plan.partitions {
		planned := &plan.partitions[i]
		requested := &request.Partitions[planned.at]
		planned.runs = plan.lookUp(f.broker.config.Index, requested, min(share, requested.MaxBytes))
		if planned.isInLogOrder() {
			planned.method, planned.density = readExtents, f.density(planned)
			density += planned.density
		}
	}
	if density < log.DenseShare {
		for i := range plan.partitions {
			plan.partitions[i].method = readRuns
		}
		f.loadWidely(plan, request)
	}
	for i := range plan.partitions {
		if p := &plan.partitions[i]; p.method != readRuns && (plan.furthestBehind == 0 || p.runs[0].Position < plan.furthestBehind) {
			plan.furthestBehind = p.runs[0].Position
		}
	}
	if f.memoryOnly {
		return plan
	}
	f.loadRuns(plan, request, share)
	if plan.hasLargeEntries() {
		f.loadEntries(plan, request, share)
	}
	return plan
}

// loadRuns makes the kernel load the scattered runs of the response.
func (f *fetchPass) loadRuns(plan *fetchPlan, request *FetchRequest, share int) {
	var reads log.ReadPlan
	window := f.windowShare(plan, request)
	for i := range plan.partitions {
		planned := &plan.partitions[i]
		// A run that exceeds the partition's share is loaded only if the response turns out to have room.
		if planned.method != readRuns || len(planned.runs) == 0 || int(planned.runs[0].Bytes) > share {
			continue
		}
		requested := &request.Partitions[planned.at]
		bytes := min(share, requested.MaxBytes)
		n := reads.Add(requested.Partition.state.shard.entries, planned.runs, min(bytes, window))
		if planned.announced = n; (window < bytes || n >= max(plan.maxRuns(), maxRunsPerLookup)) && f.isOnDisk(planned.runs[n-1].Position) {
			planned.until = planned.runs[n-1].Last + 1
		}
	}
	reads.Announce()
}

// hasLargeEntries reports whether the runs of a dense fetch lie in large entries. The index does not have
// the sizes of entries, but on average a run lies in the middle of its entry.
func (p *fetchPlan) hasLargeEntries() bool {
	var bytes, runs int64
	for i := range p.partitions {
		if planned := &p.partitions[i]; planned.method != readRuns {
			for j := range planned.runs {
				bytes += 2*int64(planned.runs[j].Start) + int64(planned.runs[j].Bytes)
			}
			runs += int64(len(planned.runs))
		}
	}
	return bytes > runs*minLargeEntryBytes
}

// loadEntries makes a dense fetch read only its own entries: a node that leads one of three shards has
// no use for two thirds of each extent. The entries of the next response are loaded too, while the
// client is busy with this one. They only fill the cache, so the next fetch skips none of its checks.
func (f *fetchPass) loadEntries(plan *fetchPlan, request *FetchRequest, share int) {
	var entries log.ReadPlan
	for i := range plan.partitions {
		planned := &plan.partitions[i]
		if planned.method == readRuns {
			continue
		}
		if planned.method = readEntries; f.isAhead(plan, planned) {
			continue
		}
		requested := &request.Partitions[planned.at]
		bytes := 2 * min(share, requested.MaxBytes)
		entries.Add(requested.Partition.state.shard.entries, plan.lookUp(f.broker.config.Index, requested, bytes), bytes)
	}
	entries.LoadEntries()
}

// checkBehind reports whether this node may have to read a partition's next record from its disk.
func (f *fetchPass) checkBehind(requested *FetchPartition) (plannedPartition, bool) {
	p, offset := requested.Partition.state, requested.Offset
	restores := p.shard.Restores()
	p.mu.Lock()
	defer p.mu.Unlock()
	if restores%2 != 0 || p.load() != nil || offset < p.row.LocalStart() || offset >= p.highWatermark {
		return plannedPartition{}, false
	}
	if f.committed && offset >= p.stableOffset() { // It waits for a transaction, and must not hold up the others.
		return plannedPartition{}, false
	}
	for i := range p.recent {
		if run := &p.recent[i]; run.First <= offset && offset <= run.Last && !f.isOnDisk(run.Position) {
			return plannedPartition{}, false
		}
	}
	return plannedPartition{restores: restores, end: p.highWatermark, rewritten: p.row.Rewritten}, true
}

// lookUp returns about as many runs as fill some bytes. The read that follows meets any error again.
func (p *fetchPlan) lookUp(db *index.Index, requested *FetchPartition, bytes int) []index.Run {
	had, most := len(p.runs), p.maxRuns()
	limit := index.RunLimit{Least: min(most, maxRunsPerLookup), Most: most, Bytes: bytes}
	p.runs, _ = db.RunsUpTo(requested.Partition.state.id, requested.Offset, limit, p.runs)
	return p.runs[had:len(p.runs):len(p.runs)]
}

// isInLogOrder reports whether the partition's records are mostly where they were first written. The
// cleaner's copies lie close together, but what follows them in the log is of no use to their reader.
func (p *plannedPartition) isInLogOrder() bool {
	if len(p.runs) == 0 || p.runs[0].IsCold() {
		return false
	}
	var bytes, copied int64
	for i := 0; p.rewritten && i < len(p.runs); i++ {
		if bytes += int64(p.runs[i].Bytes); cleaner.MayBeJoined(&p.runs[i]) {
			copied += int64(p.runs[i].Bytes)
		}
	}
	return 2*copied <= bytes
}

// density estimates which share of the extents would be of use to a partition.
func (f *fetchPass) density(p *plannedPartition) float64 {
	first, last := &p.runs[0], &p.runs[len(p.runs)-1]
	if !f.isOnDisk(first.Position) {
		return 0
	}
	bytes, low, high := int64(0), first.Position, first.Position
	for i := range p.runs {
		run := &p.runs[i]
		bytes, low, high = bytes+log.Footprint(run), min(low, run.Position), max(high, run.Position)
	}
	l := f.broker.config.Log
	span := l.Distance(low, high) + log.Footprint(last)
	// The extents would go on beyond the end of a short partition.
	remaining := float64(bytes) * float64(p.end-first.First) / float64(last.Last+1-first.First)
	loaded := max(1, min(log.ReadAheadBytes, l.Distance(low, f.tailStart)))
	return min(float64(bytes)/float64(span), remaining/float64(loaded))
}

// isAhead reports whether a partition has to wait for the one that is furthest behind.
func (f *fetchPass) isAhead(plan *fetchPlan, p *plannedPartition) bool {
	if p.method == readRuns {
		return false
	}
	apart := f.broker.config.Log.Distance(plan.furthestBehind, p.runs[0].Position)
	return apart > minAheadBytes && apart <= maxAheadBytes
}
