package cleaner

import (
	"hash/maphash"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

const (
	// maxKeysPerPass bounds the memory of a pass: about 60 bytes for each key. With more keys it takes several passes.
	maxKeysPerPass = 1 << 20
	// mergedRuns is how many runs in a row are joined although no record of them goes: many small ones are slow to read.
	mergedRuns = 16
	// reexamineMs is after how long a partition without new records is considered again.
	reexamineMs = 60_000
)

// compactTopics compacts the partitions that need it.
func (c *Compactor) compactTopics() {
	c.round = round{active: c.config.Log.Active()}
	if c.config.Log.CheckSpace() != nil { // it takes room before it makes room
		return
	}
	c.unconfirmed = false
	writers := c.writers()
	seen := map[record.Partition]examined{}
	for topic := range c.config.View().Topics() {
		if !topic.Options.Compact || topic.Options.EventStore {
			continue
		}
		for i := range topic.Partitions {
			w, partition := writers[topic.Partitions[i].Shard], topic.Partitions[i].Partition
			if w == nil || c.isInterrupted() {
				continue
			}
			err := w.compact(partition, &topic.Options)
			c.round.failed = c.round.failed || err != nil
			c.logError("cannot compact partition", partition, err)
			if last, ok := c.examined[partition]; ok && err == nil { // relocation does not wait for a compaction that fails
				seen[partition] = last
			}
		}
	}
	c.examined = seen
}

// compact compacts a partition if enough of it is new. The runs before a dirty part are clean: no key has two records there.
func (w *writer) compact(partition record.Partition, options *meta.TopicOptions) error {
	began, active := time.Now(), w.config.Log.Active()
	start, end, err := w.Offsets(partition)
	if err != nil {
		return err
	}
	now, known := w.config.Clock.LowerBound()
	if !known { // one wrong clock must not remove anything
		delete(w.examined, partition)
		return nil
	}
	if w.examined[partition].holds(end, now, active) {
		return nil
	}
	compacted, err := w.Compacted(partition)
	if err != nil {
		return err
	}
	dirty := max(start, compacted.Through)
	stable, aborted, err := w.Transactions(partition, start, end)
	if err == nil {
		stable, err = stopAtHeld(w.config.Index, w.config.View(), partition, stable, nil)
	}
	if err != nil {
		return err
	}
	plan := compactionPlan{shard: w.Shard, options: options, now: now.UnixMilli(), active: active, through: dirty, stable: stable}
	if err := EachRun(w.config.Index, partition, dirty, end, plan.addDirty); err != nil {
		return err
	}
	if err := EachRun(w.config.Index, partition, start, dirty, plan.addClean); err != nil {
		return err
	}
	w.round.planning += time.Since(began)
	if !plan.isDue() {
		last := examined{end: end, until: now.Add(time.Duration(min(reexamineMs, options.MaxCompactionLagMs)) * time.Millisecond)}
		if plan.through < end {
			last.active = active
		}
		w.examined[partition] = last
		return nil
	}
	if err := w.confirm(partition, options); err != nil { // each entry is confirmed too, but only after much reading
		return err
	}
	w.compacting.Store(new(partition))
	defer w.compacting.Store(nil)
	pass := compactionPass{
		writer: w, partition: partition, options: options, newest: map[keyHash]record.Offset{}, through: dirty,
		transactions: newEndedTransactions(aborted),
	}
	if !w.config.View().IsRetentionPaused() {
		pass.tombstones = compacted.expired(plan.now, options.DeleteRetentionMs)
	}
	if err := pass.run(start, plan.through); err != nil {
		return err
	}
	if pass.through < plan.through { // there were too many keys for one pass
		end, w.round.partial = pass.through, true
	}
	w.examined[partition] = examined{end: end}
	w.partitions.Add(1)
	removed := max(0, pass.records-pass.kept)
	w.removed.Add(int64(removed))
	w.config.Logger.Info("partition compacted", "partition", partition, "through", pass.through, "removed", removed, "kept", pass.kept)
	return w.SetCompacted(w.ctx, partition, compacted.advance(pass.through, pass.tombstones, w.config.Clock.Now().UnixMilli(), options.DeleteRetentionMs))
}

// A compactionPlan decides how far a partition can be compacted, and whether it is worth it.
type compactionPlan struct {
	shard   Times
	options *meta.TopicOptions
	now     int64         // ms
	active  int64         // the segment of the log that is being written
	stable  record.Offset // up to which all transactions have ended, and no queue holds records back

	through    record.Offset
	oldest     int64 // timestamp of the first dirty run
	dirty      int64 // bytes
	cleanBytes int64

	// The newest runs stay as they are, like those in the active segment of a Kafka partition.
	headBytes int64
	headEnd   record.Offset
}

// addDirty adds a dirty run, unless that is too new.
func (p *compactionPlan) addDirty(run *index.Run) (bool, error) {
	if p.headBytes > 0 && p.headBytes+int64(run.Bytes) > p.options.SegmentBytes {
		p.closeHead()
	}
	if run.Last >= p.stable {
		return false, nil
	}
	at, lag := run.MaxTimestamp, p.options.MinCompactionLagMs
	isFirst, isSealed := p.dirty+p.headBytes == 0, log.SegmentOf(run.Position) < p.active
	if lag > 0 || isFirst || !isSealed { // Otherwise the age does not matter, and may cost a read.
		var err error
		if at, err = AgesFrom(p.shard, run, p.now); err != nil || lag > 0 && at > p.now-lag {
			return false, err
		}
	}
	if isFirst {
		p.oldest = at
	}
	p.headBytes, p.headEnd = p.headBytes+int64(run.Bytes), run.Last+1
	if isSealed || at < p.now-min(p.options.SegmentMs, p.options.MaxCompactionLagMs) {
		p.closeHead()
	}
	return true, nil
}

// closeHead makes the runs that were added so far eligible.
func (p *compactionPlan) closeHead() {
	p.through, p.dirty, p.headBytes = p.headEnd, p.dirty+p.headBytes, 0
}

// addClean adds a clean run. It stops once there are too many for a compaction to be due.
func (p *compactionPlan) addClean(run *index.Run) (bool, error) {
	p.cleanBytes += int64(run.Bytes)
	return p.isDue(), nil
}

func (p *compactionPlan) isDue() bool {
	if p.dirty == 0 {
		return false
	}
	overdue := p.options.MaxCompactionLagMs < p.now && p.oldest < p.now-p.options.MaxCompactionLagMs
	return overdue || float64(p.dirty) >= p.options.MinDirtyRatio*float64(p.dirty+p.cleanBytes)
}

// keyHash identifies a key. Two keys with the same hash would lose a record, so it has 128 bits, which nobody can predict.
type keyHash [2]uint64

var hashSeeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

func hashKey(key []byte) keyHash {
	return keyHash{maphash.Bytes(hashSeeds[0], key), maphash.Bytes(hashSeeds[1], key)}
}

// A compactionPass compacts one partition once.
type compactionPass struct {
	*writer
	partition    record.Partition
	options      *meta.TopicOptions
	newest       map[keyHash]record.Offset // of the keys in the dirty part
	through      record.Offset             // where the dirty part ends
	last         record.Offset             // of its last record
	tombstones   record.Offset             // tombstones before it are removed
	transactions endedTransactions

	// survivors has an offset of each dirty run of which something may stay. The other runs are read only once.
	survivors []record.Offset
	records   int // in all runs so far
	kept      int // of them
}

// run compacts what lies between two offsets. It sets through to where it ended, before the second one if there are many keys.
//
// A rewrite that timed out may be committed during the pass, and join runs. If the new run reaches
// beyond the end, the pass is given up: it may hold an open transaction, or records that are too new.
func (p *compactionPass) run(start, end record.Offset) error {
	dirty := p.through
	all := func(*index.Run) bool { return true }
	err := p.readRuns(p.partition, dirty, end, all, func(run *index.Run, stored []byte) (bool, error) {
		if run.Last >= end {
			return false, errOutdated
		}
		p.through = run.Last + 1
		return len(p.newest)+len(p.survivors) < maxKeysPerPass, p.addKeys(run, stored)
	})
	if err != nil {
		return err
	}
	p.survivors = slices.AppendSeq(slices.Grow(p.survivors, len(p.newest)), maps.Values(p.newest))
	p.survivors = append(p.survivors, p.through-1) // it may be a marker
	slices.Sort(p.survivors)
	rewriter := newRewriter(p)
	mayStay := func(run *index.Run) bool { return run.First < dirty || p.hasSurvivor(run) }
	err = p.readRuns(p.partition, start, p.through, mayStay, func(run *index.Run, batches []byte) (bool, error) {
		if run.Last >= p.through {
			return false, errOutdated
		}
		if run.Last < dirty {
			p.records += countRecords(batches)
		}
		return true, rewriter.add(run, batches)
	})
	if err != nil {
		return err
	}
	defer p.config.OnRewrite()
	return rewriter.flush()
}

// addKeys notes the newest record of each key in a dirty run, and whether the run holds something that no later record replaces.
func (p *compactionPass) addKeys(run *index.Run, stored []byte) error {
	p.records += countRecords(stored)
	survives := false
	for len(stored) > 0 {
		batch, rest, err := record.NextBatch(stored)
		if err != nil {
			return err
		}
		if stored = rest; batch.IsControl() || p.transactions.isAborted(batch) {
			survives = survives || p.transactions.needsMarker(batch.BaseOffset())
			continue
		}
		for r, err := range p.config.Records(batch) {
			if err != nil {
				return err
			}
			if p.last = batch.Offset(&r); r.Key != nil {
				p.newest[hashKey(r.Key)] = p.last
			} else {
				survives = true
			}
		}
	}
	if survives {
		p.survivors = append(p.survivors, run.Last)
	}
	return nil
}

// hasSurvivor reports whether something of a dirty run may stay.
func (p *compactionPass) hasSurvivor(run *index.Run) bool {
	i, _ := slices.BinarySearch(p.survivors, run.First)
	return i < len(p.survivors) && p.survivors[i] <= run.Last
}

// countRecords returns the number of records in stored batches, without markers.
func countRecords(stored []byte) (count int) {
	for len(stored) > 0 {
		batch, rest, err := record.NextBatch(stored)
		if err != nil { // reported when the records are read
			break
		}
		if stored = rest; !batch.IsControl() {
			count += int(batch.RecordCount())
		}
	}
	return count
}

// keepsMarker reports whether a marker stays. The last one does, because many readers know the end only by getting its offset.
func (p *compactionPass) keepsMarker(offset record.Offset) bool {
	return offset == p.through-1 || p.transactions.needsMarker(offset)
}

// isLive reports whether a record stays. One without a key, from before the topic was compacted, does. So does the last one, so
// that there is always something to replace the others with.
func (p *compactionPass) isLive(offset record.Offset, r *record.Record) bool {
	switch {
	case r.Key == nil || offset == p.last:
		return true
	case r.Value == nil && offset < p.tombstones:
		return false
	}
	newest, ok := p.newest[hashKey(r.Key)]
	return !ok || offset >= newest
}

// maxOffsetDelta is how far the last record of a batch can be from the first one.
const maxOffsetDelta = math.MaxInt32
