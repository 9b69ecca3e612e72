package broker

import (
	"context"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
)

// These estimates are for operators. They come from the index alone, so they need no download from the tier.

// StartWithin returns the offset at which the partition would start with a limit as its retention.bytes.
func (p *Partition) StartWithin(ctx context.Context, limit int64) (record.Offset, error) {
	start, end, err := p.state.offsets()
	if err != nil {
		return 0, err
	}
	sizes, err := p.Sizes(ctx)
	if err != nil {
		return 0, err
	}
	excess := sizes.Local + sizes.Cold - limit
	err = cleaner.EachRun(p.state.shard.broker.config.Index, p.state.id, start, end, func(run *index.Run) (bool, error) {
		if excess -= int64(run.Bytes); excess >= 0 {
			start = run.Last + 1
		}
		return excess > 0, ctx.Err()
	})
	return start, err
}

// TimeBound returns a time that the first record from an offset on is not newer than. It returns 0 if there is
// no such record, or if the records have no timestamps.
func (p *Partition) TimeBound(offset record.Offset) (int64, error) {
	runs, err := p.state.shard.broker.config.Index.Runs(p.state.id, offset, 1, nil)
	if err != nil {
		return 0, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
	}
	if len(runs) == 0 {
		return 0, nil
	}
	return max(0, runs[0].MaxTimestamp), nil
}
