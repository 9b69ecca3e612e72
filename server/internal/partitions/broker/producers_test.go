package broker

import (
	"errors"
	"slices"
	"testing"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/producers"
)

func (c *testCluster) restart(n *testNode) {
	c.t.Helper()
	n.stop()
	n.start()
	c.awaitReady()
}

func checkError(t testing.TB, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: %v, want %v", what, got, want)
	}
}

func TestProducerWindow(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.create("t", 1)
		n := c.leader("t", 0)
		p := n.partition("t", 0)
		for i := range int32(7) {
			if at := n.mustProduce(p, testBatch{values: []string{"x", "y"}, producer: 9, sequence: 2 * i}); at != record.Offset(2*i) {
				t.Fatalf("batch %d at %d", i, at)
			}
		}
		for i := range int32(7) {
			r := n.produce(p, testBatch{values: []string{"x", "y"}, producer: 9, sequence: 2 * i})
			if i < 2 { // older than the window
				checkError(t, "repetition beyond the window", r.Err, apierr.ErrOutOfOrderSequence)
			} else if r.Err != nil || r.BaseOffset != record.Offset(2*i) {
				t.Errorf("repetition of batch %d: offset %d, %v", i, r.BaseOffset, r.Err)
			}
		}
		r := n.produce(p, testBatch{values: []string{"x"}, producer: 9, sequence: 15})
		checkError(t, "gap", r.Err, apierr.ErrOutOfOrderSequence)
		r = n.produce(p, testBatch{values: []string{"x"}, producer: 9, sequence: 12})
		checkError(t, "other count at a known sequence", r.Err, apierr.ErrOutOfOrderSequence)
		if at := n.mustProduce(p, testBatch{values: []string{"x"}, producer: 9, sequence: 14}); at != 14 {
			t.Errorf("after refused batches: offset %d, want 14", at)
		}
		r = n.produce(p, testBatch{values: []string{"x"}, producer: 9, epoch: 1, sequence: 15})
		checkError(t, "new epoch that does not begin at 0", r.Err, apierr.ErrOutOfOrderSequence)
		if at := n.mustProduce(p, testBatch{values: []string{"x"}, producer: 9, epoch: 1}); at != 15 {
			t.Errorf("new epoch: offset %d, want 15", at)
		}
		r = n.produce(p, testBatch{values: []string{"x"}, producer: 9, sequence: 15})
		checkError(t, "old epoch", r.Err, apierr.ErrInvalidProducerEpoch)
		if at := n.mustProduce(p, testBatch{values: []string{"x"}, producer: 10, sequence: 77}); at != 16 {
			t.Errorf("unknown producer in the middle: offset %d, want 16", at)
		}
	})
}

func TestProducerPipelined(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.create("t", 1)
		n := c.leader("t", 0)
		p := n.partition("t", 0)
		var outcomes []<-chan ProduceResult
		for i := range int32(5) {
			outcomes = append(outcomes, n.send(p, testBatch{values: []string{"x"}, producer: 1, sequence: i}))
		}
		for i := range int32(5) { // repeated before the first answers came
			outcomes = append(outcomes, n.send(p, testBatch{values: []string{"x"}, producer: 1, sequence: i}))
		}
		for i, outcome := range outcomes {
			if r := <-outcome; r.Err != nil || r.BaseOffset != record.Offset(i%5) {
				t.Errorf("answer %d: offset %d, %v", i, r.BaseOffset, r.Err)
			}
		}
		if got := len(n.read(p, 0)); got != 5 {
			t.Errorf("%d records, want 5", got)
		}
	})
}

func TestProducerAcrossRestartAndLeaderChange(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("t", 1)
		n := c.leader("t", 0)
		for i := range int32(4) {
			n.mustProduce(n.partition("t", 0), testBatch{values: []string{"x"}, producer: 3, sequence: i})
		}
		m := c.transferLeadership(n)
		if r := m.produce(m.partition("t", 0), testBatch{values: []string{"x"}, producer: 3, sequence: 1}); r.Err != nil || r.BaseOffset != 1 {
			t.Errorf("repetition at the new leader: offset %d, %v", r.BaseOffset, r.Err)
		}
		checkError(t, "gap at the new leader", m.produce(m.partition("t", 0), testBatch{values: []string{"x"}, producer: 3, sequence: 5}).Err, apierr.ErrOutOfOrderSequence)
		checkError(t, "old leader", n.produce(n.partition("t", 0), testBatch{values: []string{"x"}, producer: 3, sequence: 4}).Err, apierr.ErrNotLeader)
		for _, node := range c.nodes {
			node.stop()
		}
		for _, node := range c.nodes {
			node.start()
		}
		c.awaitReady()
		m = c.leader("t", 0)
		p := m.partition("t", 0)
		if r := m.produce(p, testBatch{values: []string{"x"}, producer: 3, sequence: 3}); r.Err != nil || r.BaseOffset != 3 {
			t.Errorf("repetition after the restart: offset %d, %v", r.BaseOffset, r.Err)
		}
		if at := m.mustProduce(p, testBatch{values: []string{"y"}, producer: 3, sequence: 4}); at != 4 {
			t.Errorf("next batch at %d, want 4", at)
		}
		if got, want := m.read(p, 0), []string{"0=x", "1=x", "2=x", "3=x", "4=y"}; !slices.Equal(got, want) {
			t.Errorf("read %v, want %v", got, want)
		}
	})
}

// loadProducer returns what the index of a partition's node has of a producer.
func loadProducer(p *Partition, id int64) (producers.State, error) {
	s := p.state.shard
	return producers.Load(s.broker.config.Index, s.id, producers.Key{Partition: p.ID(), ID: id})
}
