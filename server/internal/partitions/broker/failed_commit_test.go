package broker

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// TestFailedCommitClosesItsBatchOnce: the batches of the index are pooled, so after the first close another shard may use it.
func TestFailedCommitClosesItsBatchOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		n := c.nodes[1]
		n.stop()
		var unreadable atomic.Bool
		n.fs = errorfs.Wrap(n.fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if unreadable.Load() && op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, ".sst") {
				return errorfs.ErrInjected
			}
			return nil
		}))
		n.start()
		c.awaitReady()
		c.create("t", 1)
		p := n.partition("t", 0)
		end := n.mustProduce(p, testBatch{values: []string{"a", "b"}}) + 2
		m := p.state.shard.machine
		if err := errors.Join(n.Broker.Close(), n.replication.Close(), n.index.Flush()); err != nil {
			t.Fatal(err)
		}
		var others []*index.Batch // of another shard, which takes one whenever something has failed
		n.Broker.config.Fatal = func(error) { others = append(others, n.index.NewBatch()) }

		// The first entry's removal cannot read the index. That fails the commit before the second one's.
		var entries []replication.Committed
		for i := range uint64(2) {
			s := layout.Stamp{Generation: m.lastStamp.generation, Number: m.lastStamp.number + 1 + i}
			commands := layout.AppendLogStart(record.AppendCommand(nil, kinds.CommandStamp, s.Append(nil)), p.ID(), end)
			entries = append(entries, replication.Committed{
				Index: m.pendingApplied + 1 + record.Index(i), Term: m.lastStamp.term, Position: p.state.recent[0].Position,
				Tail: record.AppendFooter(nil, nil, commands, m.lastStamp.term),
			})
		}
		unreadable.Store(true)
		outcomes := m.Apply(entries)
		unreadable.Store(false)
		for i, err := range outcomes {
			if !errors.Is(err, errorfs.ErrInjected) {
				t.Errorf("entry %d: %v", i, err)
			}
		}
		for range others {
			if slices.Contains(others, n.index.NewBatch()) {
				t.Error("the batch of another shard was closed")
			}
		}
		if err := errors.Join(n.index.Close(), n.log.Close()); err != nil {
			t.Error(err)
		}
		n.Broker = nil
	})
}
