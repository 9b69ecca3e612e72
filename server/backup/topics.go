package backup

import (
	"cmp"
	"io"
	"slices"
	"sort"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// A TopicPoint is the last point that has a topic.
type TopicPoint struct {
	ID    record.TopicID
	Chain string
	Time  time.Time
}

// FindTopics returns the last point of each topic that has had a name up to the reader's point, the
// newest first. It reads only metadata, of the point's chain or with allChains of all its cluster's.
// After an error it returns what it has found in the rest.
func (r *Reader) FindTopics(name string, allChains bool) (found []TopicPoint, err error) {
	for _, c := range r.chains {
		if c.dir() == r.dir || allChains && c.Cluster == r.Cluster {
			inChain, failed := r.findInChain(&c, name)
			found, err = append(found, inChain...), cmp.Or(failed, err)
		}
	}
	slices.SortFunc(found, func(a, b TopicPoint) int { return b.Time.Compare(a.Time) })
	seen := map[record.TopicID]bool{}
	return slices.DeleteFunc(found, func(p TopicPoint) bool {
		hasNewer := seen[p.ID]
		seen[p.ID] = true
		return hasNewer
	}), err
}

// findInChain goes back from one change of the name's topic to the one before.
func (r *Reader) findInChain(c *Chain, name string) (found []TopicPoint, _ error) {
	objects, err := r.store.List(r.ctx, c.dir()+shardDir(record.Metadata))
	open := func(at time.Time) *Reader {
		point := &Reader{ctx: r.ctx, store: r.store, dir: c.dir()}
		if err == nil {
			err = downloadJSON(r.ctx, r.store, point.dir, pointKey(at), &point.Point)
		}
		if err == nil && len(point.Shards) == 0 {
			err = &damageError{point.dir + pointKey(at), "has no shards"}
		}
		return point
	}
	for left := sort.Search(len(c.Points), func(i int) bool { return c.Points[i].After(r.Time) }); left > 0 && err == nil; {
		point := open(c.Points[left-1])
		if err != nil {
			break
		}
		spans, failed := cover(point.dir, record.Metadata, objects, point.Shards[record.Metadata])
		if point.spans = [][]span{spans}; failed != nil {
			return found, failed
		}
		id, since, failed := point.topicID(name)
		if failed != nil {
			return found, failed
		}
		if id != (record.TopicID{}) {
			found = append(found, TopicPoint{ID: id, Chain: c.Name, Time: point.Time})
		}
		left = sort.Search(left-1, func(i int) bool {
			earlier := open(c.Points[i])
			return err != nil || earlier.Shards[record.Metadata].Index >= since
		})
	}
	return found, err
}

// topicID returns the topic that has a name at the point, or zero, and an entry of the metadata since
// which that has not changed.
func (r *Reader) topicID(name string) (id record.TopicID, since record.Index, err error) {
	since = r.Shards[record.Metadata].State.Index
	err = r.eachView(func(at record.Index, view *meta.View) {
		var now record.TopicID
		if topic := view.TopicByName(name); topic != nil {
			now = topic.ID
		}
		if now != id {
			id, since = now, at
		}
	})
	return id, since, err
}

// eachView visits the metadata of the point's snapshot, and the metadata after each later entry.
func (r *Reader) eachView(visit func(at record.Index, view *meta.View)) error {
	machine, shard, state := meta.New(meta.Config{}), r.Shard(record.Metadata), r.Shards[record.Metadata].State.Index
	err := shard.State(func(_ record.Index, export io.Reader) error {
		return index.ScanExport(record.Metadata, export, machine.Load)
	})
	if err != nil {
		return err
	}
	visit(state, machine.View())
	return shard.Entries(state+1, r.Shards[record.Metadata].Index, func(entries []log.Entry) error {
		for _, e := range entries {
			if e.Kind != kindCommand {
				continue
			}
			if err := replayMetadata(machine, e); err != nil {
				return err
			}
			visit(e.Index, machine.View())
		}
		return nil
	})
}

func replayMetadata(machine *meta.StateMachine, e log.Entry) error {
	footer, err := record.ParseFooter(e.Payload)
	if err != nil || footer.Term != e.Term { // The nodes skip an entry that was built in another term.
		return err
	}
	for command := range footer.Commands() {
		if err == nil && command.Kind == kinds.CommandMetadata {
			err = machine.Replay(command.Body, nil)
		}
	}
	return err
}
