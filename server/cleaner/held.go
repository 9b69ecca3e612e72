package cleaner

import (
	"iter"

	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/delivery"
	"github.com/stela-db/stela/server/meta"
)

// stopAtHeld lowers an offset, before which records are to be removed, to the first one that a queue holds back.
func stopAtHeld(db *index.Index, view *meta.View, partition record.Partition, offset record.Offset) (record.Offset, error) {
	topic, number := view.Partition(partition)
	if topic == nil || !topic.Options.Held {
		return offset, nil
	}
	scan := func(prefix []byte) (iter.Seq2[[]byte, []byte], func() error) {
		return db.Scan(topic.Partitions[number].Shard, prefix)
	}
	for name := range view.HoldingQueues(topic.ID) {
		start := view.Group(name).Subscription(topic.ID).Start(number)
		first, err := delivery.FirstUnsettled(delivery.ID{Partition: partition, Group: name}, start, scan)
		if err != nil {
			return 0, err
		}
		offset = min(offset, first)
	}
	return offset, nil
}

// checkNotHeld returns errOutdated if a queue needs records that the pass is to compact. A new queue,
// a reset or a redrive may have come since the plan.
func (p *compactionPass) checkNotHeld() error {
	if !p.options.Held {
		return nil
	}
	if err := p.confirm(p.partition, p.options); err != nil {
		return err
	}
	free, err := stopAtHeld(p.config.Index, p.config.View(), p.partition, p.through)
	if err == nil && free < p.through {
		return errOutdated
	}
	return err
}
