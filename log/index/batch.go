package index

import (
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/stela-db/stela/log/record"
)

// Batch collects changes that Commit applies atomically. Its drops only find rows that were committed
// before, not the batch's own.
type Batch struct {
	index             *Index
	bytes             []byte // keys, values and stream prefixes of the changes
	changes           []rowChange
	runs              []Run
	versions          []versionChange
	tags              []posting
	droppedPartitions []record.Partition
	shard             record.Shard // whose rows it changes, if hasShard is set
	hasShard          bool
	bypassesMemtable  bool // it has changes that the memtable of one shard cannot hold
	packed            bool
	key               []byte
	value             []byte
	err               error
}

// A rowChange locates a change of a row in Batch.bytes. The value of a range deletion is its end key.
type rowChange struct {
	kind            uint8
	key, value, end int
	ref             *RowRef  // may be nil
	deferred        Deferred // replaces the value, unless it is nil
}

const (
	changeSet uint8 = iota
	changeDelete
	changeRange
)

type versionChange struct {
	prefix, end int    // in Batch.bytes
	hash        uint32 // of the prefix
	version     int64
	value       memtableVersion
}

// NewBatch returns an empty batch. Close it after Commit.
func (ix *Index) NewBatch() *Batch {
	b, _ := ix.batches.Get().(*Batch)
	if b == nil {
		b = &Batch{}
	}
	b.index = ix
	return b
}

// Close releases the batch for reuse.
func (b *Batch) Close() {
	x := b.index
	if x == nil || cap(b.bytes) > maxPooledBatchBytes {
		return
	}
	clear(b.changes)
	*b = Batch{
		bytes: b.bytes[:0], changes: b.changes[:0], runs: b.runs[:0], versions: b.versions[:0], droppedPartitions: b.droppedPartitions[:0],
		tags: b.tags[:0], key: b.key[:0], value: b.value[:0],
	}
	x.batches.Put(b)
}

// maxPooledBatchBytes is the size up to which batches are reused.
const maxPooledBatchBytes = 1 << 20

func (b *Batch) record(kind uint8, key, value []byte) {
	c := rowChange{kind: kind, key: len(b.bytes)}
	b.bytes = append(b.bytes, key...)
	c.value = len(b.bytes)
	b.bytes = append(b.bytes, value...)
	c.end = len(b.bytes)
	b.changes = append(b.changes, c)
}

func (b *Batch) set(key, value []byte) { b.record(changeSet, key, value) }

func (b *Batch) delete(key []byte) { b.record(changeDelete, key, nil) }

func (b *Batch) deleteRange(start, end []byte) {
	b.bypassesMemtable = true
	b.record(changeRange, start, end)
}

// changesShard notes that the batch changes rows of a shard.
func (b *Batch) changesShard(shard record.Shard) {
	b.bypassesMemtable = b.bypassesMemtable || b.hasShard && shard != b.shard
	b.shard, b.hasShard = shard, true
}

// writeChanges adds the changed rows to a Pebble batch, without runs, tags and versions.
func (b *Batch) writeChanges(rows *pebble.Batch) (err error) {
	for _, c := range b.changes {
		key, value := b.bytes[c.key:c.value], b.bytes[c.value:c.end]
		switch c.kind {
		case changeSet:
			if c.deferred != nil {
				value = c.deferred.Append(nil)
			}
			err = errors.Join(err, rows.Set(key, value, nil))
		case changeDelete:
			err = errors.Join(err, rows.Delete(key, nil))
		case changeRange:
			err = errors.Join(err, rows.DeleteRange(key, value, nil))
		}
	}
	return err
}

// applyTo adds all changes to a memtable.
func (b *Batch) applyTo(l *memtable) {
	for _, c := range b.changes {
		if c.deferred != nil {
			l.setDeferred(b.bytes[c.key:c.value], c.deferred, c.ref)
			continue
		}
		l.set(b.bytes[c.key:c.value], b.bytes[c.value:c.end], c.kind == changeDelete, c.ref)
	}
	b.applyRunsTo(l)
}

// applyRunsTo adds runs, tags and versions to a memtable.
func (b *Batch) applyRunsTo(l *memtable) {
	l.packed = l.packed || b.packed
	for i := range b.runs {
		l.addRun(&b.runs[i])
	}
	for _, t := range b.tags {
		l.tags.Add(t.partition, t.hash, t.offset)
		l.bytes += tagMemory
	}
	l.addVersions(b.versions, b.bytes)
}

func (b *Batch) deletePrefix(prefix []byte) { b.deleteRange(prefix, prefixEnd(prefix)) }

func (b *Batch) putOwner(shard record.Shard, partition record.Partition) {
	b.changesShard(shard)
	if !b.index.claimOwner(shard, partition) {
		b.set(ownerKey(shard, partition), nil)
	}
}

// PutRun adds a run.
func (b *Batch) PutRun(shard record.Shard, run Run) {
	b.putOwner(shard, run.Partition)
	b.AppendRun(run)
}

// AppendRun is PutRun for a partition of which PutRun has already added a run.
func (b *Batch) AppendRun(run Run) { b.runs = append(b.runs, run) }

// PutEpoch records the offset of a term's first record in a partition.
func (b *Batch) PutEpoch(shard record.Shard, partition record.Partition, term record.Term, start record.Offset) {
	b.putOwner(shard, partition)
	b.set(epochKey(partition, term), order.AppendUint64(nil, uint64(start)))
}

// Put sets a row of the shard's state machine.
func (b *Batch) Put(shard record.Shard, key, value []byte) {
	b.changesShard(shard)
	b.key = append(append(b.key[:0], kindState, byte(shard)), key...)
	b.set(b.key, value)
}

// Delete removes a row of the shard's state machine.
func (b *Batch) Delete(shard record.Shard, key []byte) {
	b.changesShard(shard)
	b.delete(stateKey(shard, key))
}

// PackVersions lets the versions of this and later batches of the shard share rows. Releases below
// feature level 5 cannot read such rows. It must not be combined with RestoreVersion.
func (b *Batch) PackVersions() { b.packed = true }

// RestoreVersion is PutVersion for versions in any order, which may repeat. They bypass the
// memtables, because lookups rely on those holding the newest versions of a stream.
func (b *Batch) RestoreVersion(shard record.Shard, version StreamVersion) {
	b.bypassesMemtable = true
	b.PutVersion(shard, version)
}

// PutVersion adds the next version of a stream.
func (b *Batch) PutVersion(shard record.Shard, version StreamVersion) {
	b.putOwner(shard, version.Partition)
	v := versionChange{prefix: len(b.bytes), version: version.Version, value: memtableVersion{version.Offset, version.EventID}}
	b.bytes = appendStreamPrefix(b.bytes, version.Partition, version.Key)
	v.end, v.hash = len(b.bytes), hashStream(b.bytes[v.prefix:])
	b.versions = append(b.versions, v)
}

// SetApplied sets the last entry whose rows are in the index.
func (b *Batch) SetApplied(shard record.Shard, index record.Index) {
	b.changesShard(shard)
	b.value = order.AppendUint64(b.value[:0], uint64(index))
	b.set(appliedKey(shard), b.value)
	b.index.addShard(shard)
}

// PutSegment records what a segment holds of a shard. Without partitions it removes the row.
func (b *Batch) PutSegment(shard record.Shard, segment int64, partitions []SegmentPartition) {
	b.changesShard(shard)
	b.index.addShard(shard)
	if len(partitions) == 0 {
		b.delete(segmentKey(segment, shard))
		return
	}
	b.set(segmentKey(segment, shard), appendSegment(nil, partitions))
}

// DropPartition removes all rows of a partition.
func (b *Batch) DropPartition(shard record.Shard, partition record.Partition) {
	for _, kind := range []byte{kindRun, kindEpoch, kindTag, kindVersion} {
		b.deletePrefix(partitionPrefix(kind, partition))
	}
	b.delete(ownerKey(shard, partition))
	b.droppedPartitions = append(b.droppedPartitions, partition)
}

// DropRunsBefore removes the runs, epochs and versions that lie entirely below offset. A run that
// contains offset stays.
func (b *Batch) DropRunsBefore(_ record.Shard, partition record.Partition, offset record.Offset) {
	prefix := partitionPrefix(kindRun, partition)
	runs, err := b.index.rowOfRun(partition, offset)
	if len(runs) == 0 {
		b.deletePrefix(prefix)
	} else { // keep the part of the row that starts with the run containing offset
		b.deleteRange(prefix, runKey(nil, partition, runs[len(runs)-1].First+1))
		for _, run := range runs {
			if run.Last >= offset {
				b.runs = append(b.runs, run)
			}
		}
	}
	err = errors.Join(err, b.dropEpochs(partition, offset), b.dropVersions(partition, offset))
	if b.err == nil {
		b.err = err
	}
}

// ReplaceRuns replaces all runs from the first offset of runs to the last one. runs must be consecutive. It returns false, and
// changes nothing, if a stored run lies only partly in that range.
func (b *Batch) ReplaceRuns(runs ...Run) bool {
	first, last := &runs[0], &runs[len(runs)-1]
	around, rows, aligned, err := b.index.runsAround(first.Partition, first.First, last.Last)
	if b.err == nil {
		b.err = err
	}
	if err != nil || !aligned {
		return false
	}
	// Not as a range: after each range deletion, Pebble sorts all recent ones again for the next reader.
	b.bypassesMemtable = true
	for _, key := range rows {
		b.delete(key)
	}
	for _, run := range around {
		if run.Last < first.First {
			b.runs = append(b.runs, run)
		}
	}
	b.runs = append(b.runs, runs...)
	for _, run := range around {
		if run.First > last.Last {
			b.runs = append(b.runs, run)
		}
	}
	return true
}

// dropEpochs removes the epochs that end at or below offset, that is, whose successor starts there.
func (b *Batch) dropEpochs(partition record.Partition, offset record.Offset) error {
	var before []byte
	return b.index.scanPrefix(partitionPrefix(kindEpoch, partition), func(key, value []byte) error {
		_, start, err := parseEpoch(key, value)
		if err != nil {
			return err
		}
		if before != nil && start <= offset {
			b.delete(before)
		}
		before = append([]byte(nil), key...)
		return nil
	})
}

// DropEpochsFrom removes the epochs that start at or after offset.
func (b *Batch) DropEpochsFrom(partition record.Partition, offset record.Offset) {
	err := b.index.scanPrefix(partitionPrefix(kindEpoch, partition), func(key, value []byte) error {
		_, start, err := parseEpoch(key, value)
		if err == nil && start >= offset {
			b.delete(key)
		}
		return err
	})
	if b.err == nil {
		b.err = err
	}
}

func (b *Batch) dropVersions(partition record.Partition, offset record.Offset) error {
	return b.index.scanPrefix(partitionPrefix(kindVersion, partition), func(key, value []byte) error {
		row, err := parseVersionRow(key, value)
		if err != nil || row.offset(row.first) >= offset {
			return err
		}
		b.delete(key)
		for version := row.first + 1; version <= row.newest(); version++ {
			if row.offset(version) >= offset {
				b.set(order.AppendUint64(slices.Clip(row.prefix), uint64(version)), row.from(version))
				break
			}
		}
		return nil
	})
}

// DropShard removes all rows of a shard.
func (b *Batch) DropShard(shard record.Shard) {
	for _, partition := range b.index.partitionsOf(shard) {
		b.DropPartition(shard, partition)
	}
	b.deletePrefix([]byte{kindApplied, byte(shard)})
	b.deletePrefix([]byte{kindState, byte(shard)})
	err := b.index.scanPrefix([]byte{kindSegment}, func(key, value []byte) error {
		owner, _, err := parseSegment(key, value)
		if err != nil || owner != shard {
			return err
		}
		b.delete(key)
		return nil
	})
	if b.err == nil {
		b.err = err
	}
}

// Commit applies the batch atomically. After an error nothing has changed.
func (b *Batch) Commit() error {
	if b.err != nil {
		return fmt.Errorf("index batch: %w", b.err)
	}
	commit := b.index.commit
	if b.bypassesMemtable || !b.hasShard {
		commit = b.index.commitDirect
	}
	if err := commit(b); err != nil {
		return err
	}
	for _, partition := range b.droppedPartitions {
		b.index.owners.Delete(partition)
	}
	return nil
}
