package conversion

import (
	"context"
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
)

// runsPerLookup is how many runs are read from the index at once.
const runsPerLookup = 512

// checkedRecords says how far a partition has passed the check. A client that times out on a large
// topic and asks again does not start over.
type checkedRecords struct {
	next       record.Offset
	partitions int // of the topic, which decides where a key belongs
}

// check returns why the records of a partition cannot form streams, or "" if they can.
func (c *Converter) check(ctx context.Context, p *partition) (obstacle string, err error) {
	start, end, err := p.shard.Offsets(p.id)
	if err != nil {
		return "", err
	}
	stable, aborted, err := p.shard.Transactions(p.id, start, end)
	switch {
	case err != nil:
		return "", err
	case stable < end:
		return fmt.Sprintf("partition %d has an open transaction, and event stores have no transactions; stop its producer first", p.number), nil
	case len(aborted) > 0:
		return fmt.Sprintf("partition %d has records of an aborted transaction at offset %d; copy the committed records to a new event store",
			p.number, aborted[0].First), nil
	}
	c.mu.Lock()
	checked := c.checked[p.id]
	c.mu.Unlock()
	if checked.partitions != len(p.topic.Partitions) || checked.next < start {
		checked = checkedRecords{next: start, partitions: len(p.topic.Partitions)}
	}
	defer func() {
		c.mu.Lock()
		c.checked[p.id] = checked
		c.mu.Unlock()
	}()
	for checked.next < end {
		runs, err := c.config.Index.Runs(p.id, checked.next, runsPerLookup, nil)
		if err != nil || len(runs) == 0 {
			return "", err
		}
		for i := range runs {
			if ctx.Err() != nil {
				return "", fmt.Errorf("partition %d is checked up to offset %d of %d; try again to continue: %w", p.number, checked.next, end, apierr.ErrTimedOut)
			}
			found, err := c.scan(p, &runs[i], checked.next, nil)
			if err != nil && !errors.Is(err, apierr.ErrStorage) { // The cleaner has moved the run.
				err = fmt.Errorf("%w: %w", apierr.ErrLeaderNotAvailable, err)
			}
			if err != nil || found.obstacle != "" {
				return found.obstacle, err
			}
			checked.next = runs[i].Last + 1
		}
	}
	return "", nil
}
