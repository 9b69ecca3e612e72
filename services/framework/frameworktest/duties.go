package frameworktest

import (
	"slices"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/internal/placement"
)

// A duty is the work on some streams of a service: their inputs, calls and timers. A divided entity has one
// for each partition, and any other component has one for all streams.
type duty struct {
	*service

	index int32 // in the service's duties
	owner *instance
	read  client.Offsets // where the owner continues in the inputs
	// Each version has a checkpoint of its own, since the other one's passes over its new reactions.
	checkpoints map[*version]client.Offsets
	start       client.Offsets // where the first instance of the second version began
}

func (s *service) isDivided() bool {
	return slices.ContainsFunc(s.versions, func(v *version) bool { return v.IsDivided() })
}

func (s *service) dutyOf(stream string) *duty {
	return s.duties[client.PartitionOf(stream, int32(len(s.duties)))]
}

// active returns the duties whose owners have the state to work on them.
func (w *World) active() []*duty {
	active := slices.DeleteFunc(slices.Clone(w.duties), func(d *duty) bool {
		return d.isDivided() && !slices.Contains(d.owner.holder.Copies().Working, d.index)
	})
	for _, d := range active {
		w.checkLoaded(d)
	}
	return active
}

// checkLoaded fails if an owner would take its calls and timers from an incomplete copy. Decisions
// do not reveal that, because they replay the streams of such a copy.
func (w *World) checkLoaded(d *duty) {
	i, topic := d.owner, d.owner.version.Topic
	if !d.isDivided() || i.holder.IsWarm(d.index) { // A warm copy catches up before each use.
		return
	}
	if missing := int64(len(w.log[partition{topic, d.index}])) - i.folded.Offset(topic, d.index); missing > 0 {
		w.fail("%s works on partition %d without its last %d events", i.name, d.index, missing)
	}
}

// passTo makes an instance the owner, which continues at the checkpoint.
func (d *duty) passTo(i *instance) {
	d.owner, d.read = i, d.checkpoints[i.version].Clone()
	for _, checkpoint := range d.checkpoints { // Real versions share the checkpoint of their common reactions.
		for topic, offsets := range checkpoint {
			for number := range offsets {
				offsets[number] = min(offsets[number], d.read.Offset(topic, int32(number)))
			}
		}
	}
}

func (w *World) takeOver(s step) { w.replaceOwner(pick(s, w.duties)) }

func (w *World) replaceOwner(d *duty) {
	if d.isDivided() {
		d.away = d.owner
		w.tell("%s drops out of its group", d.away.name)
		w.rebalance(d.service)
		return
	}
	d.passTo(d.instances[1-slices.Index(d.instances, d.owner)])
	w.tell("%s takes over", d.owner.name)
}

// rebalance divides a service as its group would.
func (w *World) rebalance(s *service) {
	members := slices.DeleteFunc(slices.Clone(s.instances), func(i *instance) bool { return i == s.away })
	var reports []placement.Report
	for _, i := range members {
		reports = append(reports, i.holder.Copies().Report)
	}
	for n, share := range placement.Plan(partitions, reports) {
		i := members[n]
		if !i.version.IsDivided() {
			share.Hold = placement.All(partitions)
		}
		i.holder.Accept(share)
		for _, p := range share.Own {
			if d := s.duties[p]; d.owner != i {
				if d.passTo(i); len(w.records) > 0 {
					w.tell("%s takes over partition %d", i.name, p)
				}
			}
		}
	}
}

// movePartitions goes with each step, and lets one instance of each divided entity make some progress.
func (w *World) movePartitions(at step) {
	for _, s := range w.services {
		if !s.isDivided() {
			continue
		}
		i := pick(at, s.instances)
		if w.load(i, at.choice%2 == 0); s.away == i && at.choice%4 == 0 {
			s.away = nil
		}
		w.rebalance(s)
	}
}

// finishMoves brings all instances into their groups, and completes the handovers.
func (w *World) finishMoves() {
	for _, s := range w.services {
		s.away = nil
		for round := 0; s.isDivided() && round < 2; round++ {
			w.rebalance(s)
			for _, i := range s.instances {
				w.load(i, true)
			}
		}
	}
}

// load deletes an instance's obsolete copies, and folds all or half of what its loading ones lack.
func (w *World) load(i *instance, all bool) {
	topic := i.version.Topic
	for _, p := range i.holder.Copies().Obsolete {
		if i.folded.Offset(topic, p) > 0 {
			w.tell("%s deletes partition %d", i.name, p)
			w.check(i.core.RemovePartitions(w.ctx, []int32{p}, partitions))
		}
		i.folded.Set(topic, p, 0)
		i.holder.Deleted(p)
	}
	for _, p := range i.holder.Copies().Loading {
		end := int64(len(w.log[partition{topic, p}]))
		if all {
			i.holder.CaughtUp(p)
		} else {
			end = (i.folded.Offset(topic, p) + end) / 2
		}
		w.fold(i, partition{topic, p}, end)
	}
}

// loadAll gives an instance every partition, as one that is not divided has them.
func (w *World) loadAll(i *instance) {
	i.holder.Accept(placement.Share{Hold: placement.All(partitions)})
	w.load(i, true)
}

// coreFor returns the core with which an instance decides on a stream. It replays a stream that it does not hold.
func (w *World) coreFor(i *instance, stream string) *framework.Core {
	p := partition{i.version.Topic, client.PartitionOf(stream, partitions)}
	if w.catchUp(i); i.holder == nil || i.holder.IsWarm(p.number) {
		return i.core
	}
	core := i.core.Scratch()
	w.check(core.Fold(slices.DeleteFunc(slices.Clone(w.log[p]), func(r client.Record) bool { return string(r.Key) != stream })))
	return core
}
