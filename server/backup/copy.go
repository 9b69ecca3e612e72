package backup

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// A chain keeps the records that have died since it began, so it can be far larger than the cluster's disk.
// A restore therefore applies the entries without storing them, and then reads the live ones again. It
// saves the second reading if that would leave out little.

// minWholeBytes is the size below which the second reading takes no time worth saving. Tests lower it.
var minWholeBytes int64 = 16 << 20

// PrefersCopyAll reports whether the point is large, and hardly larger than the log that it came from.
func (r *Reader) PrefersCopyAll() bool {
	return r.size >= minWholeBytes && (!r.continuous || r.size <= r.LogBytes+r.LogBytes/4)
}

// Chain returns the directory of the point's chain.
func (r *Reader) Chain() string { return r.dir }

// CopyAll adds the entries that a log does not have yet. It is called before they are applied.
func (r *Reader) CopyAll(to *log.Log) error {
	r.total = r.done
	for shard, at := range r.Shards {
		r.total += sumBytes(overlapping(r.spans[shard], lastStored(to, record.Shard(shard))+1, at.Index))
	}
	for i, at := range r.Shards {
		shard := record.Shard(i)
		if err := r.Shard(shard).Entries(lastStored(to, shard)+1, at.Index, to.Shard(shard).Backfill); err != nil {
			return err
		}
	}
	r.isInLog = true
	return nil
}

// lastStored returns how far an interrupted restore has filled a shard's log, or 0.
func lastStored(l *log.Log, shard record.Shard) (last record.Index) {
	for _, segment := range l.Segments() {
		_, high := l.Shard(shard).IndexesIn(segment.Number)
		last = max(last, high)
	}
	return last
}

// A liveCopy is what a shard's log still lacks.
type liveCopy struct {
	shardReader
	from   record.Index
	starts logStarts
	needed []span // those with live runs
	runs   int
	bytes  int64 // of the runs
}

// CopyLive adds the live records that a log does not have yet, once all entries are applied to the index.
// It first passes their size to checkRoom. The caller must then rebuild the index from the log.
func (r *Reader) CopyLive(to *log.Log, db *index.Index, checkRoom func(bytes int64) error) error {
	copies, bytes := make([]liveCopy, len(r.Shards)), int64(0)
	r.total = r.done
	for shard := range record.Shard(len(r.Shards)) {
		c := &copies[shard]
		c.shardReader, c.from = shardReader{r, shard}, lastStored(to, shard)+1
		if err := c.plan(db); err != nil {
			return err
		}
		bytes, r.total = bytes+c.bytes, r.total+sumBytes(c.needed)
	}
	err := cmp.Or(checkRoom(bytes), db.Flush()) // After a crash, the entries need not be applied again.
	for i := 0; err == nil && i < len(copies); i++ {
		err = copies[i].run(to.Shard(record.Shard(i)), db)
	}
	return err
}

func (c *liveCopy) plan(db *index.Index) (err error) {
	spans, isNeeded := c.spans[c.shard], map[int]bool{}
	if c.shard == record.Metadata { // Its entries are small, and are copied whole.
		c.needed = overlapping(spans, c.from, c.Shards[c.shard].Index)
		return nil
	}
	c.starts, err = eachLiveRun(db, c.shard, func(run *index.Run) {
		if run.Index >= c.from {
			isNeeded[spanWith(spans, run.Index)] = true
			c.runs, c.bytes = c.runs+1, c.bytes+int64(run.Bytes)
		}
	})
	for i, s := range spans {
		if isNeeded[i] {
			c.needed = append(c.needed, s)
		}
	}
	return err
}

func (c *liveCopy) run(to *log.Shard, db *index.Index) error {
	if c.shard == record.Metadata {
		return c.read(c.needed, c.from, c.Shards[c.shard].Index, to.Backfill)
	}
	var buffer []byte
	err := c.read(c.needed, c.from, c.Shards[c.shard].Index, func(entries []log.Entry) error {
		kept := entries[:0]
		for _, e := range entries {
			if e.Kind != kindCommand {
				continue
			}
			footer, _ := record.ParseFooter(e.Payload) // parseEntries has checked it.
			live, err := c.starts.liveIn(db, e.Index, footer)
			if err != nil {
				return err
			}
			if c.runs -= len(live); len(live) == 0 {
				continue
			}
			buffer, err = c.starts.appendLive(buffer[:0], footer, live, func(dst []byte, row record.BatchInfo) ([]byte, error) {
				return append(dst, e.Payload[row.Position:][:row.Bytes]...), nil
			})
			if err != nil {
				return err
			}
			e.Payload = append(e.Payload[:0], buffer...)
			kept = append(kept, e)
		}
		return to.Backfill(kept)
	})
	if err == nil && c.runs != 0 {
		return fmt.Errorf("shard %d lacks %d runs of records: %w", c.shard, c.runs, record.ErrCorrupt)
	}
	return err
}

// spanWith returns the position of the first span that reaches an entry, among those that cover has selected.
func spanWith(spans []span, entry record.Index) int {
	i, _ := slices.BinarySearchFunc(spans, entry, func(s span, entry record.Index) int { return cmp.Compare(s.last, entry) })
	return i
}

// overlapping returns those of the selected spans that have the entries of a range.
func overlapping(spans []span, from, through record.Index) []span {
	if from > through {
		return nil
	}
	return spans[spanWith(spans, from):min(len(spans), spanWith(spans, through)+1)]
}

func sumBytes(spans []span) (bytes int64) {
	for _, s := range spans {
		bytes += s.bytes
	}
	return bytes
}
