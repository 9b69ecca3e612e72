package endurance

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/tests/testcluster"
)

const linked = "linked"

// A migration writes to a cluster without faults, from which a link copies a topic and a group. The copy
// stays closed through the faults and the restore. Every third transaction aborts, and leaves a gap in it.
type migration struct {
	*site

	source    *testcluster.Cluster
	producer  *kgo.Client
	count     int
	committed map[int64]string // the values by their offsets
	consumed  int64            // the group's offset
}

func (s *site) startMigration() *migration {
	m := &migration{site: s, source: testcluster.New(s.t, 1), committed: map[int64]string{}}
	m.source.StartAll()
	var err error
	m.producer, err = kgo.NewClient(kgo.SeedBrokers(m.source.Brokers()...), kgo.DefaultProduceTopic(linked), kgo.TransactionalID(linked))
	s.check(err)
	context.AfterFunc(s.t.Context(), m.producer.Close)
	_, err = kadm.NewClient(m.producer).CreateTopic(s.t.Context(), 1, -1, nil, linked)
	s.check(err)
	return m
}

func (m *migration) workload() workload {
	return workload{load: m.every(time.Second, &m.count, m.write), audit: m.audit}
}

// startLink needs the upgraded cluster. It waits for the copy, because a link does not start during an outage.
func (m *migration) startLink() {
	m.startClient(m.newProgram("link", testprogram.Path("stela"), m.linkArgs("run")...))
	c := m.client()
	m.eventually("the copy", func(ctx context.Context) error {
		_, err := c.EndOffsets(ctx, linked)
		return err
	})
}

func (m *migration) linkArgs(args ...string) []string {
	return m.serviceFlags(append(append([]string{"link"}, args...), "--from", m.source.Kafka(1))...)
}

func (m *migration) write(ctx context.Context) error {
	r, commit := kgo.StringRecord(fmt.Sprint(m.count)), m.count%3 != 0
	err := errors.Join(m.producer.BeginTransaction(), m.producer.ProduceSync(ctx, r).FirstErr(), m.producer.EndTransaction(ctx, kgo.TransactionEndTry(commit)))
	if err != nil || !commit {
		return err
	}
	m.committed[r.Offset], m.consumed = string(r.Value), r.Offset+1
	return kadm.NewClient(m.producer).CommitAllOffsets(ctx, linked, kadm.OffsetsFromRecords(*r))
}

func (m *migration) audit() {
	c, err := m.kafka()
	m.check(err)
	defer c.Close()
	m.eventually("the linked group", func(ctx context.Context) error {
		offsets, err := kadm.NewClient(c).FetchOffsets(ctx, linked)
		if got, _ := offsets.Lookup(linked, 0); got.At != m.consumed {
			return errors.Join(fmt.Errorf("it is at %d, want %d", got.At, m.consumed), err)
		}
		return nil
	})
	copied := map[int64]string{} // A group never passes the copy's end, so the copy is complete now.
	m.replay(linked, func(r client.Record) error {
		copied[r.Offset] = string(r.Value)
		return nil
	})
	if m.logf("link: %d committed, %d copied", len(m.committed), len(copied)); !maps.Equal(copied, m.committed) {
		m.t.Error("the copy differs from its source")
	}
}

// promote opens the copy, and writes to it.
func (m *migration) promote() {
	m.run(testprogram.Path("stela"), m.linkArgs("promote", "--all")...)
	c, err := m.kafka(kgo.DefaultProduceTopic(linked))
	m.check(err)
	defer c.Close()
	r := kgo.StringRecord("after the promotion")
	m.check(c.ProduceSync(m.t.Context(), r).FirstErr())
	m.committed[r.Offset] = string(r.Value)
	m.audit()
}
