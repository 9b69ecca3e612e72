package broker

import (
	"context"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
)

// A partitionSize is the sum of a partition's runs up to an offset. It never changes.
type partitionSize struct {
	changed record.Index  // layout.PartitionRow.lastIndex: a later entry may have removed or replaced runs
	end     record.Offset // after the last run that is in the sum
	bytes   Sizes
}

// runsPerSum is how many runs are read from the index at once.
const runsPerSum = 1024

// Sizes says how many bytes a partition's batches have, without those that are deleted.
type Sizes struct {
	Local int64 // in each node's log
	Cold  int64 // in the tier
}

// add counts a run, or takes it out if sign is -1.
func (s *Sizes) add(run *index.Run, sign int64) {
	if run.IsCold() {
		s.Cold += sign * int64(run.Bytes)
	} else {
		s.Local += sign * int64(run.Bytes)
	}
}

// Size returns the local one of the partition's Sizes.
func (p *Partition) Size(ctx context.Context) (int64, error) {
	sizes, err := p.Sizes(ctx)
	return sizes.Local, err
}

// Sizes reads only the runs that were added since the last call, unless others were removed.
func (p *Partition) Sizes(ctx context.Context) (Sizes, error) { return p.state.measure(ctx) }

// TopicSizes adds up the sizes of a topic's partitions. It fails if ctx ends first, and the next call continues.
func (b *Broker) TopicSizes(ctx context.Context, topic *meta.Topic) (total Sizes, _ error) {
	for number := range int32(len(topic.Partitions)) {
		p, err := b.PartitionOf(topic, number)
		if err != nil {
			return total, err
		}
		sizes, err := p.Sizes(ctx)
		if err != nil {
			return total, err
		}
		total.Local, total.Cold = total.Local+sizes.Local, total.Cold+sizes.Cold
	}
	return total, nil
}

// A resizing carries a known size over a slice or a rewrite. Counting anew would never end in a large partition that
// commits one every second. Its methods do nothing if it is nil.
type resizing struct {
	partition *partitionState
	size      partitionSize
}

// beginResizing returns nil unless the size is known. Only the state machine calls it.
func (p *partitionState) beginResizing() *resizing {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.size == nil || p.size.changed != p.row.LastIndex {
		return nil
	}
	return &resizing{p, *p.size}
}

func (r *resizing) remove(replaced *index.Run) {
	if r != nil && replaced.Last < r.size.end && replaced.Last >= r.partition.row.LogStart {
		r.size.bytes.add(replaced, -1)
	}
}

// removeAll removes the runs that another one is about to replace.
func (r *resizing) removeAll(replacement *index.Run) error {
	if r == nil {
		return nil
	}
	db := r.partition.shard.broker.config.Index
	return cleaner.EachRun(db, replacement.Partition, replacement.First, replacement.Last+1, func(replaced *index.Run) (bool, error) {
		r.remove(replaced)
		return true, nil
	})
}

// finish must follow the change of the partition's row.
func (r *resizing) finish(replacement *index.Run) {
	if r == nil {
		return
	}
	if r.size.changed = replacement.Index; replacement.First <= r.size.end {
		r.size.bytes.add(replacement, 1)
		r.size.end = max(r.size.end, replacement.Last+1)
	}
	r.partition.mu.Lock()
	defer r.partition.mu.Unlock()
	r.partition.size = &r.size
}

func (p *partitionState) measure(ctx context.Context) (Sizes, error) {
	p.mu.Lock()
	if err := p.load(); err != nil {
		p.mu.Unlock()
		return Sizes{}, err
	}
	if p.size == nil || p.size.changed != p.row.LastIndex {
		p.size = &partitionSize{changed: p.row.LastIndex, end: p.row.LogStart}
	}
	known, next := p.size, p.highWatermark
	isInIndex := p.row.LastIndex <= p.shard.machine.Applied() // what changed the row has also changed the runs
	p.mu.Unlock()

	size := *known
	var runs []index.Run
	var interrupted error
	for size.end < next {
		if interrupted = ctx.Err(); interrupted != nil {
			break // The next call continues from here.
		}
		var err error
		if runs, err = p.shard.broker.config.Index.Runs(p.id, size.end, runsPerSum, runs[:0]); err != nil {
			return Sizes{}, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		if len(runs) == 0 {
			break
		}
		for i := range runs {
			size.bytes.add(&runs[i], 1)
		}
		size.end = runs[len(runs)-1].Last + 1
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if isInIndex && p.size == known {
		p.size = &size
	}
	if interrupted != nil {
		return Sizes{}, interrupted
	}
	return size.bytes, nil
}
