package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/coordination/transaction"
)

// A testProducer writes in transactions, one batch at a time.
type testProducer struct {
	c  *testCluster
	id string
	transaction.Producer
	sequence map[int32]int32 // by partition
	explicit bool            // batches do not add their partition to the transaction
}

// initTransactions retries as clients do.
func (c *testCluster) initTransactions(id string) *testProducer {
	c.t.Helper()
	p := &testProducer{c: c, id: id}
	p.coordinate("init", func(t *transaction.Coordinator) (err error) {
		p.Producer, err = t.InitProducer(context.Background(), id, transaction.NoProducer, time.Minute)
		return err
	})
	p.sequence = map[int32]int32{}
	return p
}

// coordinate asks the coordinator, whichever node that is, until it gives a final answer.
func (p *testProducer) coordinate(what string, ask func(*transaction.Coordinator) error) {
	p.c.t.Helper()
	p.c.eventually(what, func() error {
		for _, n := range p.c.nodes {
			if n.Broker == nil {
				continue
			}
			t, err := n.Transactions(p.id)
			if err == nil {
				err = ask(t)
			}
			if !errors.Is(err, apierr.ErrNotCoordinator) {
				return err
			}
		}
		return apierr.ErrNotCoordinator
	})
}

// send writes one batch, which makes its partition a part of the transaction.
func (p *testProducer) send(topic string, partition int32, values ...string) ProduceResult {
	return p.sendKeyed(topic, partition, nil, values...)
}

func (p *testProducer) sendKeyed(topic string, partition int32, key []byte, values ...string) ProduceResult {
	n := p.c.leader(topic, partition)
	builder := record.NewBuilder()
	builder.ProducerID, builder.ProducerEpoch, builder.BaseSequence = p.ID, p.Epoch, p.sequence[partition]
	for _, v := range values {
		builder.Add(time.Now().UnixMilli(), key, []byte(v), nil)
	}
	made, err := builder.AppendBatch(nil, nil)
	if err != nil {
		p.c.t.Fatal(err)
	}
	made[22] |= 0x10 // transactional
	record.Batch(made).SetCRC()
	f := n.pool.Get(len(made))
	copy(f.Bytes(), made)
	outcome := make(chan ProduceResult, 1)
	n.Produce([]ProduceBatch{{
		Partition: n.partition(topic, partition), Batch: record.Batch(f.Bytes()), Frame: f, TransactionalID: p.id, JoinsTransaction: !p.explicit,
		Receiver: ReceiverFunc(func(r ProduceResult) { outcome <- r }),
	}})
	return <-outcome
}

func (p *testProducer) write(topic string, partition int32, values ...string) {
	p.c.t.Helper()
	p.c.eventually("write", func() error { return p.send(topic, partition, values...).Err })
	p.sequence[partition] += int32(len(values))
}

func (p *testProducer) end(commit bool) {
	p.c.t.Helper()
	p.coordinate("end", func(t *transaction.Coordinator) error {
		next, err := t.End(context.Background(), p.id, p.Producer, commit, true)
		if err == nil {
			p.Producer = next
		}
		return err
	})
	p.sequence = map[int32]int32{}
}

// readCommitted reads a partition as consumers do that want committed records: it leaves out the aborted transactions of each answer.
func (n *testNode) readCommitted(p *Partition, maxBytes int) (values []string, end record.Offset) {
	t := n.cluster.t
	t.Helper()
	for {
		result := n.Fetch(context.Background(), &FetchRequest{
			MaxBytes: maxBytes, Committed: true, Partitions: []FetchPartition{{Partition: p, Offset: end, MaxBytes: maxBytes, LeaderEpoch: -1}},
		})
		got := &result.Partitions[0]
		if got.Err != nil {
			t.Fatalf("fetch from %d: %v", end, got.Err)
		}
		if !slices.IsSortedFunc(got.Aborted, compareFirst) {
			t.Errorf("aborted transactions are not in the order of their first offsets: %+v", got.Aborted)
		}
		aborted, left := map[int64]bool{}, got.Aborted
		for _, stored := range got.Batches {
			for len(stored) > 0 {
				batch, rest, err := record.NextBatch(stored)
				if err != nil {
					t.Fatal(err)
				}
				for len(left) > 0 && left[0].First <= batch.LastOffset() {
					aborted[left[0].ProducerID], left = true, left[1:]
				}
				for r, err := range (&record.Codecs{}).Records(batch, 1<<20) {
					switch {
					case err != nil:
						t.Fatal(err)
					case batch.IsControl():
						if r.Key[3] == 0 {
							delete(aborted, batch.ProducerID())
						}
					case !batch.IsTransactional() || !aborted[batch.ProducerID()]:
						values = append(values, string(r.Value))
					}
				}
				end, stored = batch.LastOffset()+1, rest
			}
		}
		stable := got.StableOffset
		result.Release()
		if end >= stable {
			return values, end
		}
	}
}

// mustHave waits until the committed records of a partition are the wanted ones.
func (c *testCluster) mustHave(topic string, partition int32, wanted ...string) {
	c.t.Helper()
	c.eventually("committed records", func() error {
		n := c.leader(topic, partition)
		got, _ := n.readCommitted(n.partition(topic, partition), 500)
		if !slices.Equal(got, wanted) {
			return fmt.Errorf("%s/%d has %v, wanted %v", topic, partition, got, wanted)
		}
		return nil
	})
}

func TestTransactions(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := newTestCluster(t, nodes, nil)
				c.create("t", 3)
				p, other := c.initTransactions("one"), c.initTransactions("other")
				other.write("t", 0, "other")
				var wanted []string
				for i := range 3 * chunkSize {
					for partition := range int32(3) {
						p.write("t", partition, fmt.Sprint(i))
					}
					if commit := i%7 == 0; commit {
						wanted = append(wanted, fmt.Sprint(i))
					}
					p.end(i%7 == 0)
				}
				c.mustHave("t", 1, wanted...)
				c.mustHave("t", 0) // the oldest transaction is open
				other.end(true)
				wanted = append([]string{"other"}, wanted...)
				c.mustHave("t", 0, wanted...)
				c.rebuild()
				c.mustHave("t", 0, wanted...)
				c.mustHave("t", 2, wanted[1:]...)
			})
		})
	}
}

// TestTransactionAcrossLeaders: the leaders of data and coordinator change at any time.
func TestTransactionAcrossLeaders(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("t", 2)
		p := c.initTransactions("one")
		var wanted []string
		for i := range 12 {
			p.write("t", 0, fmt.Sprint(i, "a"))
			n := c.leader("t", 0)
			switch i % 3 {
			case 0:
				c.transferLeadership(n)
			case 1:
				n.crash()
				n.start()
			}
			p.write("t", 0, fmt.Sprint(i, "b"))
			p.write("t", 1, fmt.Sprint(i, "c"))
			if i%4 != 3 {
				wanted = append(wanted, fmt.Sprint(i, "a"), fmt.Sprint(i, "b"))
			}
			p.end(i%4 != 3)
			if i%3 == 2 {
				c.transferLeadership(c.leader("t", 0))
			}
		}
		c.mustHave("t", 0, wanted...)
	})
}

// TestLateBatch: what arrives after a transaction's end begins nothing.
func TestLateBatch(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.create("t", 2)
		p := c.initTransactions("one")
		p.write("t", 0, "in time")
		late := *p
		late.sequence = map[int32]int32{}
		p.end(true)
		c.mustHave("t", 0, "in time") // the marker is written
		checkError(t, "in a partition that the transaction has not written to", late.send("t", 1, "late").Err, apierr.ErrProducerFenced)
		late.sequence[0] = 1
		checkError(t, "in one that it has", late.send("t", 0, "late").Err, apierr.ErrProducerFenced)
		c.mustHave("t", 0, "in time")
		c.mustHave("t", 1)
	})
}

// TestTransactionTimeout: a transaction that nobody ends is aborted, and its producer fenced.
func TestTransactionTimeout(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("t", 1)
		p := c.initTransactions("one")
		p.write("t", 0, "abandoned")
		n := c.leader("t", 0)
		n.mustProduce(n.partition("t", 0), testBatch{values: []string{"after it"}})
		c.mustHave("t", 0)
		time.Sleep(65 * time.Second)
		c.mustHave("t", 0, "after it")
		if err := p.send("t", 0, "more").Err; !errors.Is(err, apierr.ErrProducerFenced) && !errors.Is(err, apierr.ErrInvalidProducerEpoch) {
			t.Errorf("a producer whose transaction timed out: %v", err)
		}
		again := c.initTransactions("one")
		again.write("t", 0, "again")
		again.end(true)
		c.mustHave("t", 0, "after it", "again")
	})
}

// TestTransactionTimeoutWithManyLeaders: a transaction is not given its whole time again by each leader.
func TestTransactionTimeoutWithManyLeaders(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("t", 1)
		c.initTransactions("one").write("t", 0, "abandoned")
		n := c.leader("t", 0)
		n.mustProduce(n.partition("t", 0), testBatch{values: []string{"after it"}})
		for range 5 {
			time.Sleep(15 * time.Second)
			c.transferLeadership(c.leader("t", 0))
		}
		c.mustHave("t", 0, "after it")
	})
}

// TestStreamsRefuseTransactions: their versions have no gaps.
func TestStreamsRefuseTransactions(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.create("t", 1, "eventstore.enable", "true")
		err := c.initTransactions("one").send("t", 0, "x").Err
		if checkError(t, "an event store", err, apierr.ErrPolicyViolation); err != nil && !strings.Contains(err.Error(), "without transactions") {
			t.Errorf("the error does not say what to do: %v", err)
		}
	})
}

// TestLastMarkerStays: a reader that waits for the last offset of a compacted partition gets it, also if that is a marker.
func TestLastMarkerStays(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, compacts)
		c.create("t", 1, compactedTopic...)
		producer := c.initTransactions("one")
		for _, commit := range []bool{true, true, false, true} {
			c.eventually("write", func() error { return producer.sendKeyed("t", 0, []byte("key"), "value").Err })
			producer.end(commit)
			synctest.Wait() // for the marker
			n := c.compacted("t")
			p := n.partition("t", 0)
			_, end := bounds(t, p)
			result := n.Fetch(t.Context(), &FetchRequest{
				MaxBytes: 1 << 20, Partitions: []FetchPartition{{Partition: p, Offset: end - 1, MaxBytes: 1 << 20, LeaderEpoch: -1}},
			})
			var last record.Batch
			for stored := slices.Concat(result.Partitions[0].Batches...); len(stored) > 0; {
				var err error
				if last, stored, err = record.NextBatch(stored); err != nil {
					t.Fatal(err)
				}
			}
			result.Release()
			if last == nil || !last.IsControl() || last.BaseOffset() != end-1 {
				t.Fatalf("after compaction, the last of %d offsets is not a marker", end)
			}
		}
	})
}

// TestCompactedTransactions: aborted records go and never return, the others stay.
func TestCompactedTransactions(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, compacts)
		c.create("t", 1, compactedTopic...)
		p := c.initTransactions("one")
		write := func(key, value string, commit bool) {
			c.eventually("write", func() error { return p.sendKeyed("t", 0, []byte(key), value).Err })
			p.end(commit)
		}
		large := strings.Repeat("v", 2000)
		for i := range 300 {
			write(fmt.Sprint(i%5), fmt.Sprint(i, large), i%3 != 1)
		}
		c.eventually("compaction", func() error {
			n := c.leader("t", 0)
			got, _ := n.readCommitted(n.partition("t", 0), 1<<20)
			newest := map[string]bool{}
			for _, value := range got {
				number, _, _ := strings.Cut(value, "v")
				newest[number] = true
			}
			for i := range 5 { // the newest committed value of each key
				last := 295 + i
				for last%3 == 1 {
					last -= 5
				}
				if !newest[fmt.Sprint(last)] {
					return fmt.Errorf("the newest committed value of key %d, %d, is missing", i, last)
				}
			}
			if len(got) > 60 {
				return fmt.Errorf("%d records are left", len(got))
			}
			return nil
		})
		c.rebuild()
		c.eventually("the same after a rebuild", func() error {
			n := c.leader("t", 0)
			if got, _ := n.readCommitted(n.partition("t", 0), 1<<20); len(got) < 5 || len(got) > 60 {
				return fmt.Errorf("%d records", len(got))
			}
			return nil
		})
	})
}
