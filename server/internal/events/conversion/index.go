package conversion

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

const (
	// retryPause follows a step that has to wait for something else, such as a transaction's end.
	retryPause = 50 * time.Millisecond
	// failurePause follows a step that failed, for example on a full disk.
	failurePause = 10 * time.Second
)

// errOpenTransaction delays indexing until it is known whether a transaction's records are events.
var errOpenTransaction = errors.New("a transaction is open")

// Resume makes sure that a partition of a converted topic is being indexed, if this node leads it.
// It does not block.
func (c *Converter) Resume(id record.Partition) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.indexing[id] || c.ctx.Err() != nil {
		return
	}
	c.indexing[id] = true
	delete(c.checked, id)
	c.running.Go(func() { // ends when the partition is indexed or led elsewhere, or at Close
		c.index(id)
		c.mu.Lock()
		delete(c.indexing, id)
		c.mu.Unlock()
	})
}

func (c *Converter) index(id record.Partition) {
	for c.ctx.Err() == nil {
		p, err := c.find(id)
		if err != nil {
			return
		}
		c.slots <- struct{}{}
		done, err := c.step(p)
		<-c.slots
		if done {
			return
		}
		if err == nil {
			continue
		}
		pause := retryPause
		if !errors.Is(err, errOpenTransaction) && !errors.Is(err, apierr.ErrNotLeader) && !errors.Is(err, apierr.ErrTimedOut) {
			c.config.Logger.Error("cannot index a partition of a new event store; it accepts no records until then",
				"topic", p.topic.Name, "partition", p.number, "error", err)
			pause = failurePause
		}
		select {
		case <-time.After(pause):
		case <-c.ctx.Done():
		}
	}
}

// step replicates the next entry of a partition's conversion.
func (c *Converter) step(p *partition) (done bool, err error) {
	generation, _ := p.shard.Generation()
	// The progress is read from the index, and before the streams' versions. If an earlier entry is
	// applied in between, the replicas skip this one, because it names the old progress.
	row, err := layout.ReadPartitionRow(c.config.Index, p.shard.ID(), p.id)
	switch {
	case err != nil:
		return false, err
	case row.Dropped || row.Indexed():
		return true, nil
	case !row.Converted:
		return false, p.shard.BeginConversion(c.ctx, p.id)
	}
	_, end, err := p.shard.Offsets(p.id)
	if err != nil {
		return false, err
	}
	stable, aborted, err := p.shard.Transactions(p.id, row.NextToIndex, end)
	if err != nil {
		return false, err
	}
	if stable < end {
		return false, errOpenTransaction
	}
	runs, err := c.config.Index.Runs(p.id, row.NextToIndex, runsPerLookup, nil)
	if err != nil {
		return false, err
	}
	if len(runs) == 0 {
		return false, p.shard.FinishConversion(c.ctx, p.id)
	}
	rewrite, err := c.buildRewrite(p, runs, row.NextToIndex, aborted)
	if err != nil {
		return false, err
	}
	rewrite.Generation = generation
	return false, p.shard.IndexRuns(c.ctx, rewrite)
}

// buildRewrite returns a copy of the first runs, with versions for their events from an offset on.
func (c *Converter) buildRewrite(p *partition, runs []index.Run, from record.Offset, aborted []cleaner.Aborted) (*cleaner.Rewrite, error) {
	step := layout.Conversion{Partition: p.id, Step: layout.IndexRuns, From: from}
	rewrite := &cleaner.Rewrite{First: runs[0], Commands: step.Append(nil)}
	heads, size := map[string]int64{}, 0
	for i := range runs {
		run := &runs[i]
		if i > 0 && (run.First != rewrite.Last.Last+1 || size+int(run.Bytes) > c.config.EntryBytes) {
			break
		}
		found, err := c.scan(p, run, from, aborted)
		if err != nil {
			return nil, err
		}
		if size += found.bytes; i > 0 && size > c.config.EntryBytes {
			break
		}
		if found.obstacle != "" {
			c.config.Logger.Warn("records that arrived while their topic was converted are kept, but belong to no stream",
				"topic", p.topic.Name, "cause", found.obstacle)
		}
		times, err := p.shard.ReadAppendTimes(run)
		if err != nil {
			return nil, err
		}
		if rewrite.Commands, err = c.appendVersions(append(rewrite.Commands, times...), p.id, found.events, heads); err != nil {
			return nil, err
		}
		rewrite.Batches = append(rewrite.Batches, found.batches...)
		rewrite.Last, rewrite.Count = *run, i+1
	}
	return rewrite, nil
}

// appendVersions appends the commands that give events their versions. heads has the newest
// versions that are not in the index yet.
func (c *Converter) appendVersions(commands []byte, id record.Partition, events []event, heads map[string]int64) ([]byte, error) {
	for len(events) > 0 {
		// A compacted run can span more offsets than the deltas of one command reach.
		base := events[0].offset
		body := streams.AppendVersionsHeader(nil, id, base)
		for ; len(events) > 0 && events[0].offset-base <= math.MaxInt32; events = events[1:] {
			e := &events[0]
			head, known := heads[e.key]
			if !known {
				var err error
				if head, _, err = c.config.Index.StreamHead(id, []byte(e.key)); err != nil {
					return nil, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
				}
			}
			heads[e.key] = head + 1
			body = streams.AppendVersion(body, []byte(e.key), head+1, int32(e.offset-base), e.id)
		}
		commands = record.AppendCommand(commands, kinds.CommandVersions, body)
	}
	return commands, nil
}
