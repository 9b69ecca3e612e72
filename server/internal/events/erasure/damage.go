package erasure

import (
	"context"
	"time"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
)

// repair tries to repair a segment. A record with a damaged header can be fetched only if its entry
// is known: CheckSegment knows those of the Raft logs, and the index those of live runs.
func (p *purger) repair(ctx context.Context, segment int64) error {
	summary, err := p.Index.Segment(segment)
	if err != nil {
		return err
	}
	for shard, partitions := range summary {
		for _, partition := range partitions {
			err := cleaner.EachRun(p.Index, partition.Partition, 0, partition.NextOffset, func(run *index.Run) (bool, error) {
				if log.SegmentOf(run.Position) != segment {
					return true, ctx.Err()
				}
				// A read repairs what it can, and the next search reports the rest.
				if _, f, err := p.Log.Shard(shard).Read(run.Index, run.Position, run.Start, run.Bytes); err == nil {
					f.Release()
				}
				return true, ctx.Err()
			})
			if err != nil {
				return err
			}
		}
	}
	return p.Log.CheckSegment(ctx, segment, func(int) error { return nil })
}

func (p *purger) isCheckDue(segment int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.checked[segment]) < checkInterval {
		return false
	}
	p.checked[segment] = time.Now()
	return true
}
