package backup

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/layout"
	"github.com/stela-db/stela/server/internal/partitions/snapshots"
	"github.com/stela-db/stela/server/tier"
)

// A point needs copies of the slices in its snapshots, and of those that its entries add and do not remove
// again. The records of the latter are also in the entries. So if the tier is slow, down or damaged, a point
// does without them (see ShardPoint.LocalFrom), and only a new snapshot has to wait.

const (
	// copyPatience is for how long a point begins copies that it can do without, and waits for one that makes no progress.
	copyPatience = 4 * time.Second
	// neededPatience is that wait for any other slice.
	neededPatience = 30 * time.Second
	slicesPerList  = 1024
)

// A pendingSlice has no copy that the chain names as stored.
type pendingSlice struct {
	tier.Object

	removedBy record.Index // see tier.Object.RemovedBy
	planned   bool         // A list names it.
	lost      error        // why the tier did not have it at the last attempt
}

// sliceProgress is what a chain knows about the copies of slices.
type sliceProgress struct {
	pending map[uint64]*pendingSlice // by nonce
	stored  map[uint64]bool          // the nonces that have left pending since the last point
	// inherited says that pending lacks what an earlier uploader of the chain has left undone.
	inherited bool
	bytes     int64  // of the stored copies
	problem   string // why the newest point does without some slices

	registered bool // in usersDir, by this uploader
}

func (p *sliceProgress) add(o tier.Object) {
	if p.pending == nil {
		p.pending, p.stored = map[uint64]*pendingSlice{}, map[uint64]bool{}
	}
	if nonce := o.Slice.Nonce; p.pending[nonce] == nil && !p.stored[nonce] {
		p.pending[nonce] = &pendingSlice{Object: o}
	}
}

// addEntry notes the slice that an entry may have committed.
func (p *sliceProgress) addEntry(shard record.Shard, info log.EntryInfo, tail []byte) error {
	footer, err := record.ParseFooter(tail)
	if err != nil || footer.Term != info.Term {
		return err
	}
	for command := range footer.Commands() {
		if command.Kind == kinds.CommandSlice {
			s, err := layout.ParseSlice(command.Body)
			if err != nil {
				return err
			}
			s.Entry = info.Index
			p.add(tier.Object{Shard: shard, Slice: s})
		}
	}
	return nil
}

// inheritSlices finds the pending slices of entries that were uploaded before this node took the chain over.
// The node has applied those entries.
func (c *chain) inheritSlices() error {
	for shard := record.Shard(1); c.slices.inherited && c.source.hasTier() && int(shard) < len(c.shards); shard++ {
		progress := &c.shards[shard]
		if progress.copiedThrough == progress.Index {
			continue
		}
		objects, err := tier.Objects(c.source.Index, shard, shard)
		applied, appliedErr := c.source.Index.Applied(shard)
		if err := cmp.Or(err, appliedErr); err != nil {
			return err
		}
		for _, o := range objects {
			if o.Slice.Entry > progress.copiedThrough && o.Slice.Entry <= progress.Index {
				c.slices.add(o)
			}
		}
		// This empty slice stands for those that have been removed meanwhile.
		c.slices.add(tier.Object{Shard: shard, Slice: layout.Slice{Nonce: uint64(shard), Entry: progress.copiedThrough + 1}})
		c.slices.pending[uint64(shard)].removedBy = max(applied, progress.Index)
	}
	c.slices.inherited = false
	return nil
}

// uploadStateWithSlices is uploadState, and lets the snapshot's slices replace the pending ones before it.
func (c *chain) uploadStateWithSlices(u *uploads, from openState) error {
	if from.shard == record.Metadata || !c.source.hasTier() {
		return c.uploadState(u, from)
	}
	progress, found := &c.shards[from.shard], []tier.Object(nil)
	known := progress.copiedThrough
	r, w := io.Pipe()
	var scan errgroup.Group
	scan.Go(func() error { // ends with w
		err := snapshots.EachSliceIn(from.shard, r, func(s *layout.Slice) {
			if s.Entry > known || from.index < known {
				found = append(found, tier.Object{Shard: from.shard, Slice: *s})
			}
		})
		_, _ = io.Copy(io.Discard, r) // Neither side can fail.
		return err
	})
	err := c.uploadState(u, openState{from.shard, from.index, io.TeeReader(from.reader, w)})
	if err = cmp.Or(err, w.Close(), scan.Wait()); err != nil {
		progress.State = State{}
		return err
	}
	maps.DeleteFunc(c.slices.pending, func(_ uint64, p *pendingSlice) bool { return p.Shard == from.shard && p.Slice.Entry <= from.index })
	for _, o := range found {
		c.slices.add(o)
	}
	return nil
}

func (c *chain) isInState(p *pendingSlice) bool {
	return p.Slice.Entry <= c.shards[p.Shard].State.Index
}

// copySlices prepares a point of the uploaded entries and snapshots. It withdraws a snapshot if one of its
// slices was deleted too early.
func (c *chain) copySlices(u *uploads) error {
	if err := c.noteRemovals(); err != nil {
		return err
	}
	round := copyRound{chain: c, uploads: u}
	if err := cmp.Or(round.run(), c.noteRemovals()); err != nil {
		return err
	}
	c.slices.problem = ""
	var blocked error
	for _, p := range c.sortedSlices() {
		cause := cmp.Or(round.outage, p.lost)
		switch {
		case p.removedBy != 0 || cause == nil:
		case c.isInState(p) && blocked == nil:
			blocked = c.source.explainSlice(&p.Object, cause)
		case c.slices.problem == "":
			c.slices.problem = "the backup lacks slices, so a restore needs disk space for their records: " + c.source.explainSlice(&p.Object, cause).Error()
		}
	}
	for shard := 0; blocked == nil && shard < len(c.shards); shard++ {
		c.settleSlices(record.Shard(shard))
	}
	return blocked
}

func (c *chain) noteRemovals() (err error) {
	for _, p := range c.slices.pending {
		if err == nil && p.removedBy == 0 {
			p.removedBy, err = p.RemovedBy(c.source.Index)
		}
	}
	return err
}

// sortedSlices returns the pending slices, each shard's oldest first.
func (c *chain) sortedSlices() []*pendingSlice {
	age := func(p *pendingSlice) int64 { return int64(p.Slice.Entry) - int64(c.shards[p.Shard].Index) }
	return slices.SortedFunc(maps.Values(c.slices.pending), func(a, b *pendingSlice) int { return cmp.Compare(age(a), age(b)) })
}

// settleSlices finds the last entry of a shard after which none of its slices lacks a copy.
func (c *chain) settleSlices(shard record.Shard) {
	progress := &c.shards[shard]
	through := progress.Index
	for _, p := range slices.Backward(c.sortedSlices()) {
		switch {
		case p.Shard != shard:
		case c.isInState(p):
			progress.State = State{}
			return
		case p.removedBy == 0 || p.removedBy > through:
			through = min(through, p.Slice.Entry-1)
		}
	}
	maps.DeleteFunc(c.slices.pending, func(_ uint64, p *pendingSlice) bool { return p.Shard == shard && p.Slice.Entry <= through })
	if progress.copiedThrough, progress.LocalFrom = through, 0; through < progress.Index {
		progress.LocalFrom = through + 1
	}
}

func (s *Source) hasTier() bool { return s.Tier != nil || s.View().TierID() != "" }

// explainSlice does not wrap its cause, which says nothing about the backup's own store.
func (s *Source) explainSlice(o *tier.Object, cause error) error {
	topic, number := s.View().Partition(o.Slice.Partition)
	if topic == nil || !tier.IsLost(cause) {
		return fmt.Errorf("the tier cannot be read: %s", cause.Error())
	}
	return fmt.Errorf("the tier lacks offsets %d to %d of topic %s, partition %d (%s); run 'stela tier verify'",
		o.Slice.First, o.Slice.Last, topic.Name, number, cause.Error())
}

// withoutSlices returns an entry without its commands that commit a slice.
func withoutSlices(payload []byte) []byte {
	footer, _ := record.ParseFooter(payload) // parseEntries has checked it.
	if footer.BatchCount() > 0 {             // A slice has an entry of its own.
		return payload
	}
	var commands []byte
	for command := range footer.Commands() {
		if command.Kind != kinds.CommandSlice {
			commands = record.AppendCommand(commands, command.Kind, command.Body)
		}
	}
	return record.AppendFooter(nil, nil, commands, footer.Term)
}
