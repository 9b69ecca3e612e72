package replication

import (
	"errors"
	"fmt"
	"slices"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
)

// replayBatch is the number of entries that are passed to the state machine at once.
const replayBatch = 256

// ReadIdentity reads the identity of any node's data directory.
func ReadIdentity(fs log.FS, dir string) (*Identity, error) {
	f, err := readIdentity(fs, dir)
	if err != nil {
		return nil, err
	}
	return &f.Identity, nil
}

// Replay restores the state machines from the data directory alone, without Raft or other nodes. It includes
// only entries that are known to be committed: the newest snapshot and the entries that this node had
// applied, or all entries if the cluster has only this node. Later entries may have been committed or
// replaced, and are omitted. Replay is called instead of Start, and only Close may be called afterwards.
func (n *Node) Replay(machines func(record.Shard) StateMachine) error {
	identity := n.currentIdentity()
	if !identity.isFormed() {
		return fmt.Errorf("data directory %s belongs to a node that has not joined a cluster", n.config.Dir)
	}
	for number := range record.Shard(identity.shards() + 1) {
		if err := n.Group(number).replay(machines(number), identity); err != nil {
			return fmt.Errorf("replay shard %d: %w", number, err)
		}
	}
	return nil
}

func (g *Group) replay(machine StateMachine, identity *identityFile) error {
	if err := g.open(machine); err != nil {
		return err
	}
	g.lock()
	defer g.unlock()
	last := max(g.log.Applied(), machine.Applied())
	alone, err := g.isAlone(identity)
	if err != nil {
		return err
	}
	if alone {
		last = max(last, g.log.Last())
	}
	if err := g.restore(); err != nil {
		return err
	}
	return g.apply(last)
}

// lastInState returns the last entry that a restored state machine does not need. It exceeds the applied index if
// the newest snapshot ends with Raft's own entries, which the log may no longer have.
func (g *Group) lastInState() record.Index { return max(g.machine.Applied(), g.SnapshotIndex()) }

// apply applies the entries up to the given index that the state machine does not have yet.
func (g *Group) apply(through record.Index) error {
	var batch []Committed
	flush := func() error {
		full := batch
		batch = batch[:0]
		return g.applyBatch(full)
	}
	next := g.lastInState() + 1
	err := g.log.Scan(next, through, func(info log.EntryInfo, tail []byte) error {
		if info.Index != next {
			return fmt.Errorf("entry %d is missing: %w", next, log.ErrNotFound)
		}
		next++
		if batch = append(batch, committed(info, slices.Clone(tail))); len(batch) < replayBatch {
			return nil
		}
		return flush()
	})
	if err == nil && len(batch) > 0 {
		err = flush()
	}
	return err
}

func (g *Group) applyBatch(batch []Committed) error {
	for i, err := range g.machine.Apply(batch) {
		if err != nil && !errors.Is(err, ErrSkipped) {
			return fmt.Errorf("apply entry %d: %w", batch[i].Index, err)
		}
	}
	return nil
}
