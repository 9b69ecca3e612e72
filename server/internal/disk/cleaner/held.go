package cleaner

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/queues/delivery"
)

const (
	// maxCompactionHold is for how long a queue may keep a record from compaction before that counts as a Hold.
	maxCompactionHold = 24 * time.Hour
	// maxLateness is the time that workers have for a delayed job once it is due, before its Hold is overdue.
	maxLateness = time.Hour
	// The search for an overdue job reads at most so many ranges and bytes of a partition's records in each pass.
	maxSearchRanges, maxSearchBytes = 1000, 4 << 20
)

// A Hold says that a queue keeps records of a topic which retention or compaction should have dealt with by now.
type Hold struct {
	Queue, Topic string
	Overdue      bool // The queue waits for workers, and not only for the time at which delayed jobs are due.
}

// A holder is a queue that holds back a partition.
type holder struct {
	delivery.ID

	topic  string
	start  meta.Start
	delays bool
	scan   delivery.Scanner
}

// eachHeld visits the queues that hold back a partition, with the first offset that each has not settled.
func eachHeld(db *index.Index, view *meta.View, partition record.Partition, visit func(*holder, record.Offset)) error {
	topic, number := view.Partition(partition)
	if topic == nil || !topic.Options.Held {
		return nil
	}
	scan := func(prefix []byte) (iter.Seq2[[]byte, []byte], func() error) {
		return db.Scan(topic.Partitions[number].Shard, prefix)
	}
	for name := range view.HoldingQueues(topic.ID) {
		g := view.Group(name)
		h := &holder{delivery.ID{Partition: partition, Group: name}, topic.Name, g.Subscription(topic.ID).Start(number), g.Options.Delays, scan}
		first, err := delivery.FirstUnsettled(h.ID, h.start, scan)
		if err != nil {
			return err
		}
		visit(h, first)
	}
	return nil
}

// stopAtHeld lowers an offset, before which records are to be removed, to the first one that a queue holds back.
// It calls found for the queues that are in the way, unless that is nil.
func stopAtHeld(db *index.Index, view *meta.View, partition record.Partition, offset record.Offset, found func(*holder)) (record.Offset, error) {
	free := offset
	err := eachHeld(db, view, partition, func(h *holder, first record.Offset) {
		if free = min(free, first); first < offset && found != nil {
			found(h)
		}
	})
	if err != nil {
		return 0, err
	}
	return free, nil
}

// noteHold records that a queue is in the way. The hold is overdue if the first job that is due lies before end, and isOld is true for it.
func (c *Cleaner) noteHold(h *holder, end record.Offset, now int64, isOld func(record.Offset) bool) {
	if key := (Hold{Queue: h.Group, Topic: h.topic}); !c.foundHolds[key] {
		first, err := c.firstDue(h, end, now-maxLateness.Milliseconds())
		c.foundHolds[key] = err != nil || first < end && isOld(first) // An error must not hide a backlog.
	}
}

// firstDue returns the first unsettled offset before end that is not delayed beyond a date, or end if there is
// none. Without workers the rows know no delays, so it also reads the records. Where it stops reading, the next one counts as due.
func (c *Cleaner) firstDue(h *holder, end record.Offset, date int64) (record.Offset, error) {
	ranges, err := delivery.MaybeDue(h.ID, h.start, h.scan, end, date, maxSearchRanges)
	if err != nil {
		return 0, err
	}
	first, budget := end, maxSearchBytes
	for i, r := range ranges {
		if !h.delays || i == maxSearchRanges-1 {
			return r.First, nil
		}
		err := c.config.ScanLocal(c.ctx, h.Partition, r.First, r.Last+1, func(offset record.Offset, job *record.Record) bool {
			due, _ := delivery.DeliverAt(job) // A malformed header delays nothing.
			if budget -= len(job.Key) + len(job.Value) + jobOverhead; due <= date || budget < 0 {
				first = offset
			}
			return first == end
		})
		if err != nil || first < end {
			return first, err
		}
	}
	return end, nil
}

// jobOverhead stands for a job's headers, and for the work of reading even an empty one.
const jobOverhead = 128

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
	var holds []Hold
	for hold, overdue := range c.foundHolds {
		hold.Overdue = overdue
		holds = append(holds, hold)
	}
	slices.SortFunc(holds, func(a, b Hold) int { return cmp.Or(cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Topic, b.Topic)) })
	c.holds.Store(&holds)
}

// findCompactionHolds notes the queues that have kept a record from compaction for long. Any backlog
// stops compaction for a while, and that is no problem.
func (c *Cleaner) findCompactionHolds() {
	view := c.config.View()
	now, known := c.config.Clock.LowerBound()
	if !known {
		return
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
			isOld := func(offset record.Offset) bool {
				runs, err := c.config.Index.Runs(p.Partition, offset, 1, nil)
				return err == nil && len(runs) > 0 && 0 <= runs[0].MaxTimestamp && runs[0].MaxTimestamp < overdue
			}
			err := eachHeld(c.config.Index, view, p.Partition, func(h *holder, first record.Offset) {
				if isOld(first) {
					c.noteHold(h, math.MaxInt64, now.UnixMilli(), isOld)
				}
			})
			c.logUnlessNotLeader("cannot read the state of queues", led[i], err)
		}
	}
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
