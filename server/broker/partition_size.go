package broker

import (
	"context"
	"fmt"

	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/apierr"
)

// A partitionSize is the sum of a partition's runs up to an offset. It never changes.
type partitionSize struct {
	changed record.Index  // layout.PartitionRow.lastIndex: a later entry may have removed or replaced runs
	end     record.Offset // after the last run that is in the sum
	bytes   int64
}

// runsPerSum is how many runs are read from the index at once.
const runsPerSum = 1024

// Size returns how many bytes the partition's batches have, without those that are deleted. It reads only the runs that were
// added since the last call, unless others were removed or replaced.
func (p *Partition) Size(ctx context.Context) (int64, error) { return p.state.measure(ctx) }

func (p *partitionState) measure(ctx context.Context) (int64, error) {
	p.mu.Lock()
	if err := p.load(); err != nil {
		p.mu.Unlock()
		return 0, err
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
			return 0, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		if len(runs) == 0 {
			break
		}
		for i := range runs {
			size.bytes += int64(runs[i].Bytes)
		}
		size.end = runs[len(runs)-1].Last + 1
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if isInIndex && p.size == known {
		p.size = &size
	}
	if interrupted != nil {
		return 0, interrupted
	}
	return size.bytes, nil
}
