package broker

import (
	"errors"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/coordination/group"
	"github.com/stela-db/stela/server/internal/coordination/transaction"
	"github.com/stela-db/stela/server/internal/partitions/producers"
)

// commitOffset adds an offset of a topic's first partition to the producer's transaction.
func (p *testProducer) commitOffset(name, topic string, offset record.Offset) {
	p.c.t.Helper()
	request := &group.TransactionalCommit{
		ProducerID: p.ID,
		Group:      name, Generation: -1, Retention: -1,
		Topics: []group.CommitTopic{{Name: topic, Partitions: []group.CommitPartition{{Offset: offset}}}},
	}
	p.c.eventually("commit an offset", func() error {
		_, err := p.c.coordinator(name).CommitInTransaction(p.c.t.Context(), p.id, p.Epoch, true, request)
		return err
	})
}

func TestTransactionalOffsetsSurviveSlowerClocks(t *testing.T) {
	for _, test := range []struct {
		name  string
		nodes int
		ahead time.Duration
	}{
		{"clock steps back", 1, time.Minute},
		{"next coordinator is 300 ms behind", 3, 300 * time.Millisecond},
		{"next coordinator is 900 ms behind", 3, 900 * time.Millisecond},
	} {
		t.Run(test.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				var skew clocks
				skew[1].Store(int64(test.ahead))
				c := newTestCluster(t, test.nodes, skew.tune)
				c.create("t", 1)
				for c.leader("t", 0) != c.nodes[1] {
					c.transferLeadership(c.leader("t", 0))
				}
				p := c.initTransactions("copy")
				p.commitOffset("g", "t", 1)
				p.end(true)
				time.Sleep(10 * time.Millisecond)
				if test.nodes == 1 {
					skew[1].Store(0)
				} else {
					c.transferLeadership(c.nodes[1])
				}
				p.commitOffset("g", "t", 2)
				p.end(true)
				time.Sleep(time.Second)
				if got := c.committed("g", "t"); got != 2 {
					t.Errorf("the group is at offset %d, want 2", got)
				}
			})
		})
	}
}

// A batch that overtakes the first one of its transaction must be rejected, or the retry of the
// first one would be out of order for good.
func TestFirstBatchOfTransactionIsNotOvertaken(t *testing.T) {
	// startAt begins another transaction, in which the partition has no state of the producer.
	startAt := func(p *testProducer, explicit bool) {
		p.write("other", 0, "x")
		p.end(true)
		if p.explicit = explicit; explicit {
			p.addPartition("t")
		}
	}
	for name, prepare := range map[string]func(*testProducer){
		"first transaction": func(*testProducer) {},
		"later transaction": func(p *testProducer) { startAt(p, false) },
		"first transaction of an older client": func(p *testProducer) {
			p.explicit = true
			p.addPartition("t")
		},
		"older client whose first batch was rejected": func(p *testProducer) {
			startAt(p, true)
			if err := p.send("t", 0, string(make([]byte, 2000))).Err; err == nil {
				p.c.t.Fatal("an oversized batch was accepted")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := newTestCluster(t, 1, nil)
				c.create("t", 1, "max.message.bytes", "1000")
				c.create("other", 1)
				p := c.initTransactions("one")
				prepare(p)
				p.sequence[0] = 1
				if err := p.send("t", 0, "second").Err; !errors.Is(err, apierr.ErrOutOfOrderSequence) {
					t.Fatalf("sequence 1 before sequence 0: %v", err)
				}
				p.sequence[0] = 0
				p.write("t", 0, "first")
				p.write("t", 0, "second")
				p.end(true)
				c.mustHave("t", 0, "first", "second")
			})
		})
	}
}

// Older clients keep counting across transactions, also after the partition has forgotten them.
func TestForgottenProducerContinuesItsSequence(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.create("t", 1)
		c.create("other", 1)
		p := c.initTransactions("one")
		p.write("other", 0, "x")
		p.end(true)
		p.explicit, p.sequence[0] = true, 40
		p.addPartition("t")
		p.write("t", 0, "kept")
		p.end(true)
		c.mustHave("t", 0, "kept")
	})
}

func TestLowestSequenceOutlastsFailedVerification(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.create("t", 1)
		state := c.leader("t", 0).partition("t", 0).state
		_, generation, err := state.leadership()
		if err != nil {
			t.Fatal(err)
		}
		producer := transaction.Producer{ID: 7}
		state.verificationFailed(producer.ID, state.needsVerification(producer, 40), apierr.ErrCoordinatorNotAvailable)
		state.needsVerification(producer, 41).transaction = 2
		for sequence, want := range map[int32]error{40: nil, 41: apierr.ErrOutOfOrderSequence} {
			builder := record.NewBuilder()
			builder.ProducerID, builder.ProducerEpoch, builder.BaseSequence = producer.ID, 0, sequence
			builder.Add(0, nil, nil, nil)
			batch, err := builder.AppendBatch(nil, nil)
			if err != nil {
				t.Fatal(err)
			}
			batch[22] |= 0x10 // transactional
			if _, err := state.checkTransaction(batch, &producers.State{}, generation); !errors.Is(err, want) {
				t.Errorf("sequence %d: %v, want %v", sequence, err, want)
			}
		}
	})
}

// addPartition adds a topic's first partition to the transaction, as clients before KIP-890 do.
func (p *testProducer) addPartition(topic string) {
	members := transaction.Members{Partitions: []record.Partition{p.c.anyNode().partition(topic, 0).ID()}}
	p.coordinate("add", func(t *transaction.Coordinator) error {
		_, err := t.Add(p.c.t.Context(), p.id, p.Producer, members)
		return err
	})
}
