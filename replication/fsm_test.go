package replication

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/log/record"
)

// An appliedMachine has all entries up to an index, and is not given more.
type appliedMachine struct {
	StateMachine
	applied record.Index
}

func (m appliedMachine) Applied() record.Index { return m.applied }

// An installation truncates the log after fsm.applied, so a replay must not lower it.
func TestReplayKeepsAppliedIndex(t *testing.T) {
	g, _ := copiedTwice(t)
	f := &fsm{
		machine: appliedMachine{applied: copiedEntries}, shard: g.log,
		waitDurable: func(record.Index, record.Term) error { return nil },
		onApplied:   func(*raft.Log, error) {},
	}
	f.applied.Store(copiedEntries)
	for i := uint64(1); i <= copiedEntries; i++ {
		f.Apply(&raft.Log{Index: i, Term: 1})
		if applied, replayed := f.applied.Load(), f.replayed.Load(); applied != copiedEntries || replayed != i {
			t.Fatalf("applied %d and replayed %d, want %d and %d", applied, replayed, copiedEntries, i)
		}
	}
}
