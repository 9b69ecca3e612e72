package cleaner

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/queues/delivery"
)

// maxCompactionHold is for how long a queue may keep a record from compaction before that counts as a Hold.
const maxCompactionHold = 24 * time.Hour

// A Hold says that a queue keeps records of a topic which retention or compaction should have dealt with by now.
type Hold struct{ Queue, Topic string }

// eachHeld visits the queues that hold back a partition, with the first offset that each has not settled.
func eachHeld(db *index.Index, view *meta.View, partition record.Partition, visit func(Hold, record.Offset)) error {
	topic, number := view.Partition(partition)
	if topic == nil || !topic.Options.Held {
		return nil
	}
	scan := func(prefix []byte) (iter.Seq2[[]byte, []byte], func() error) {
		return db.Scan(topic.Partitions[number].Shard, prefix)
	}
	for name := range view.HoldingQueues(topic.ID) {
		start := view.Group(name).Subscription(topic.ID).Start(number)
		first, err := delivery.FirstUnsettled(delivery.ID{Partition: partition, Group: name}, start, scan)
		if err != nil {
			return err
		}
		visit(Hold{name, topic.Name}, first)
	}
	return nil
}

// stopAtHeld lowers an offset, before which records are to be removed, to the first one that a queue holds back.
// It adds the queues that are in the way to found, unless that is nil.
func stopAtHeld(db *index.Index, view *meta.View, partition record.Partition, offset record.Offset, found map[Hold]bool) (record.Offset, error) {
	free := offset
	err := eachHeld(db, view, partition, func(hold Hold, first record.Offset) {
		if free = min(free, first); first < offset && found != nil {
			found[hold] = true
		}
	})
	if err != nil {
		return 0, err
	}
	return free, nil
}

// Holds returns what the last pass of retention has found in the partitions that this node led, sorted by queue and topic.
// It leaves out the queues that have let go of their topics since.
func (c *Cleaner) Holds() (holds []Hold) {
	if found := c.holds.Load(); found != nil {
		view := c.config.View()
		for _, hold := range *found {
			if g, t := view.Group(hold.Queue), view.TopicByName(hold.Topic); t != nil && g.Options.HoldsRetention && g.Consumes(t.ID) {
				holds = append(holds, hold)
			}
		}
	}
	return holds
}

func (c *Cleaner) publishHolds() {
	c.holds.Store(new(slices.SortedFunc(maps.Keys(c.foundHolds), func(a, b Hold) int {
		return cmp.Or(cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Topic, b.Topic))
	})))
}

// findCompactionHolds returns the queues that have kept a record from compaction for long. Any backlog
// stops compaction for a while, and that is no problem.
func (c *Cleaner) findCompactionHolds() map[Hold]bool {
	found, view := map[Hold]bool{}, c.config.View()
	now, known := c.config.Clock.LowerBound()
	if !known {
		return found
	}
	led := c.ledShards()
	for topic := range view.Topics() {
		if o := &topic.Options; !o.Held || !o.Compact || o.EventStore {
			continue
		}
		overdue := now.UnixMilli() - min(maxCompactionHold.Milliseconds(), topic.Options.MaxCompactionLagMs)
		for _, p := range topic.Partitions {
			i := slices.IndexFunc(led, func(s Shard) bool { return s.ID() == p.Shard })
			if i < 0 {
				continue
			}
			err := eachHeld(c.config.Index, view, p.Partition, func(hold Hold, first record.Offset) {
				runs, err := c.config.Index.Runs(p.Partition, first, 1, nil)
				if err == nil && len(runs) > 0 && 0 <= runs[0].MaxTimestamp && runs[0].MaxTimestamp < overdue {
					found[hold] = true
				}
			})
			c.logUnlessNotLeader("cannot read the state of queues", led[i], err)
		}
	}
	return found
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
	free, err := stopAtHeld(p.config.Index, p.config.View(), p.partition, p.through, nil)
	if err == nil && free < p.through {
		return errOutdated
	}
	return err
}
