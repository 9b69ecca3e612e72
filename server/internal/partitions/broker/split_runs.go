package broker

import (
	"container/list"
	"sync"

	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

const (
	// A batch of more than minSplitRecords is worth splitting into parts of splitPartBytes.
	minSplitRecords = 64
	splitPartBytes  = 4 << 10
	// splitRunsBytes bounds what a node keeps of split runs, and maxSplitRunBytes one of them.
	splitRunsBytes   = 64 << 20
	maxSplitRunBytes = splitRunsBytes / 8
)

// splitRuns keeps the runs from which single events were last picked, with their batches decompressed and split. A
// producer puts the events of thousands of streams into one batch, and each of their readers would otherwise read,
// decompress and parse all of it.
type splitRuns struct {
	mu     sync.Mutex // guards all below
	recent list.List  // of *splitRun, the newest first
	byKey  map[splitKey]*list.Element
	bytes  int // the sum over recent
}

// A splitKey names bytes that never change. An erasure or a compaction gives a run another position, and a snapshot
// may reuse positions.
type splitKey struct {
	run      index.Run
	restores uint64
}

type splitRun struct {
	key     splitKey
	batches []byte
}

func splitRunAt(element *list.Element) *splitRun {
	run, _ := element.Value.(*splitRun)
	return run
}

// get returns the batches of a run, or nil.
func (c *splitRuns) get(key splitKey) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	element := c.byKey[key]
	if element == nil {
		return nil
	}
	c.recent.MoveToFront(element)
	return splitRunAt(element).batches
}

func (c *splitRuns) put(key splitKey, batches []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byKey[key] != nil || cap(batches) > maxSplitRunBytes {
		return
	}
	if c.byKey == nil {
		c.byKey = map[splitKey]*list.Element{}
	}
	c.byKey[key] = c.recent.PushFront(&splitRun{key, batches})
	for c.bytes += cap(batches); c.bytes > splitRunsBytes; {
		oldest := splitRunAt(c.recent.Back())
		c.bytes -= cap(oldest.batches)
		c.recent.Remove(c.recent.Back())
		delete(c.byKey, oldest.key)
	}
}

// split returns the batches of a run in small parts. It returns nil if they are small already, or if they are too
// large or damaged, which the reader then finds out for itself.
func (d *decompressor) split(stored []byte) (parts []byte) {
	hasLarge := false
	_, err := visitBatches(nil, stored, func(_ *index.Run, batch record.Batch) (bool, error) {
		hasLarge = batch.RecordCount() > minSplitRecords
		return !hasLarge, nil
	})
	if err != nil || !hasLarge || len(stored) > maxSplitRunBytes {
		return nil
	}
	d.semaphore <- struct{}{}
	defer func() { <-d.semaphore }()
	_, err = visitBatches(nil, stored, func(_ *index.Run, batch record.Batch) (more bool, err error) {
		parts, err = d.codecs.AppendSplit(parts, batch, splitPartBytes, min(d.limit, maxSplitRunBytes-len(parts)))
		return true, err
	})
	if err != nil {
		return nil
	}
	return parts
}
