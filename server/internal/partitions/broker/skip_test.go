package broker

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

func TestChain(t *testing.T) {
	c := stampPosition{term: 5, generation: 2, number: 7}
	for _, test := range []struct {
		term record.Term
		s    layout.Stamp
		want bool
	}{
		{5, layout.Stamp{Generation: 2, Number: 8}, true},
		{5, layout.Stamp{Generation: 2, Number: 9}, false},
		{5, layout.Stamp{Generation: 2, Number: 7}, false},
		{5, layout.Stamp{Generation: 3, Number: 1}, true},
		{5, layout.Stamp{Generation: 3, Number: 2}, false},
		{6, layout.Stamp{Generation: 1, Number: 1}, true},
		{6, layout.Stamp{Generation: 1, Number: 2}, false},
		{5, layout.Stamp{Generation: 1, Number: 1}, false},
	} {
		if got := c.follows(test.term, test.s); got != test.want {
			t.Errorf("term %d %+v: %v", test.term, test.s, got)
		}
	}
}

// TestRefusedProposal: when Raft refuses an entry of a leader that still leads, the entries after it are skipped, and
// the sequencer continues without a gap.
func TestRefusedProposal(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.create("t", 1)
		n := c.leader("t", 0)
		p := n.partition("t", 0)
		n.mustProduce(p, testBatch{values: []string{"a"}, producer: 1, sequence: 0})
		s := p.state.shard
		for i := range int32(5) {
			s.mu.Lock()
			generation := s.generation
			s.mu.Unlock()
			s.failGeneration(generation)
			if at := n.mustProduce(p, testBatch{values: []string{"b"}, producer: 1, sequence: i + 1}); at != record.Offset(i+1) {
				t.Errorf("offset %d after %d refusals", at, i+1)
			}
		}
		if got := len(n.read(p, 0)); got != 6 {
			t.Errorf("%d records", got)
		}
		if g := s.machine.lastStamp.generation; g != 6 {
			t.Errorf("generation %d", g)
		}
	})
}

// entry makes the footer of an entry with one batch of a record.
func entry(term record.Term, s layout.Stamp, partition record.Partition, offset record.Offset) []byte {
	rows := []record.BatchInfo{{Partition: partition, BaseOffset: offset, Bytes: 70, ProducerID: record.NoProducer, MaxTimestamp: 1}}
	return record.AppendFooter(nil, rows, record.AppendCommand(nil, kinds.CommandStamp, s.Append(nil)), term)
}

// TestSkippedEntries: entries after a gap are skipped when they are applied and when the index is rebuilt.
func TestSkippedEntries(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.create("t", 1)
		n := c.leader("t", 0)
		p := n.partition("t", 0)
		n.mustProduce(p, testBatch{values: []string{"a"}})
		s := p.state.shard
		term, _, _ := p.state.leadership()
		at := s.machine.Applied()
		if err := n.Broker.Close(); err != nil {
			t.Fatal(err)
		}
		if err := n.replication.Close(); err != nil { // only the test uses the state machine from here on
			t.Fatal(err)
		}
		generation, number := s.machine.lastStamp.generation, s.machine.lastStamp.number
		var entries []replication.Committed
		add := func(s layout.Stamp, offset record.Offset) {
			at++
			entries = append(entries, replication.Committed{
				Index: at, Term: term, Position: record.Position(1<<30 + int(at)*4096), Bytes: 200, Tail: entry(term, s, p.ID(), offset),
			})
		}
		add(layout.Stamp{Generation: generation, Number: number + 1}, 1)
		add(layout.Stamp{Generation: generation, Number: number + 3}, 3) // number+2 never came
		add(layout.Stamp{Generation: generation, Number: number + 4}, 4)
		add(layout.Stamp{Generation: generation + 1, Number: 2}, 3) // the generation's first never came
		add(layout.Stamp{Generation: generation + 2, Number: 1}, 2)
		add(layout.Stamp{Generation: generation + 2, Number: 2}, 3)
		want := []bool{true, false, false, false, true, true}
		for i, err := range s.machine.Apply(entries) {
			if applied := err == nil; applied != want[i] || !applied && !errors.Is(err, replication.ErrSkipped) {
				t.Errorf("entry %d: %v", i, err)
			}
		}
		if next, err := p.HighWatermark(); next != 4 || err != nil {
			t.Errorf("high watermark %d, %v", next, err)
		}
		before := n.rows()
		s.restoreFromOwnSnapshot(t, append(n.entriesBefore(t, s, entries[0].Index), entries...))
		if after := n.rows(); !slices.Equal(before, after) {
			t.Errorf("rows %q, want %q", after, before)
		}
		if next, err := p.HighWatermark(); next != 4 || err != nil {
			t.Errorf("high watermark %d after a restore, %v", next, err)
		}
		if err := errors.Join(n.index.Close(), n.log.Close()); err != nil {
			t.Error(err)
		}
		n.Broker = nil
	})
}

// TestDivergenceStops: an entry that is not what this replica expects ends the node instead of being applied.
func TestDivergenceStops(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.create("t", 1)
		n := c.leader("t", 0)
		p := n.partition("t", 0)
		n.mustProduce(p, testBatch{values: []string{"a"}})
		s := p.state.shard
		term, _, _ := p.state.leadership()
		if err := errors.Join(n.Broker.Close(), n.replication.Close()); err != nil {
			t.Fatal(err)
		}
		next := layout.Stamp{Generation: s.machine.lastStamp.generation, Number: s.machine.lastStamp.number + 1}
		e := replication.Committed{Index: s.machine.Applied() + 1, Term: term, Position: 1 << 30, Tail: entry(term, next, p.ID(), 7)}
		if err := s.machine.Apply([]replication.Committed{e})[0]; err == nil {
			t.Error("an entry with a gap in offsets was applied")
		}
		select {
		case err := <-n.fatal:
			t.Log(err)
		case <-time.After(time.Second):
			t.Error("the node goes on")
		}
		if next, _ := p.HighWatermark(); next != 1 {
			t.Errorf("high watermark %d", next)
		}
		if err := errors.Join(n.index.Close(), n.log.Close()); err != nil {
			t.Error(err)
		}
		n.Broker = nil
	})
}
