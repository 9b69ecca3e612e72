package queue

import (
	"context"
	"slices"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/queues/delivery"
)

// maxCountBytes is how much of a partition one status reads to count delayed records.
const maxCountBytes = 1 << 20

// A delayCount finds the delayed records that no worker's request has reached, which the delivery
// state does not know. Each status resumes it.
type delayCount struct {
	options *meta.GroupOptions // with which it began; a reset of the queue replaces them too
	next    record.Offset      // it has read the offsets from the cursor up to this one
	found   []delayedRecord
}

type delayedRecord struct {
	offset record.Offset
	due    int64 // ms since 1970
}

// countDelayed returns how many records beyond the cursor are not due, and how many offsets it has not examined.
// It reads neither the tier nor further than the queue can look ahead, so an idle queue costs little.
func (a *active) countDelayed(ctx context.Context, now int64) (delayed, unexamined int64) {
	c, cursor := &a.ahead, a.state.Cursor()
	if c.options != a.options {
		*c = delayCount{options: a.options}
	}
	if !a.options.Delays {
		return 0, 0
	}
	c.next = max(c.next, cursor)
	if end := min(a.end, cursor+delivery.MaxPending); c.next < end && a.partition.ColdTime(c.next) == 0 {
		budget, stopped := maxCountBytes, false
		err := a.partition.Scan(ctx, c.next, end, func(e *subscription.Event) bool {
			eventType, _ := (&record.Record{Headers: e.Headers}).Header("ce_type")
			if due := dueTime(e); due > now && a.options.Delivers(eventType) {
				if stopped = e.Transactional && a.options.ReadCommitted; stopped { // It may have been aborted.
					return false
				}
				c.found = append(c.found, delayedRecord{e.Offset, due})
			}
			c.next, budget = e.Offset+1, budget-sizeOf(e)-batchOverhead
			stopped = budget <= 0
			return !stopped
		})
		if err == nil && !stopped { // The last offsets may have no records.
			c.next = end
		}
	}
	c.found = slices.DeleteFunc(c.found, func(r delayedRecord) bool {
		return r.offset < cursor || r.due <= now || a.state.IsSettled(r.offset)
	})
	if len(c.found) == 0 {
		c.found = nil
	}
	return int64(len(c.found)), int64(max(0, a.end-c.next))
}
