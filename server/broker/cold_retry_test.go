package broker

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/apierr"
	"github.com/stela-db/stela/server/streams"
)

func TestColdRetryKeepsOrderOfNewProducer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTieredCluster(t, t.TempDir(), sameTier, "eventstore.enable", "true")
		n := c.leader("t", 0)
		send := func(producer int64, sequence int32, id string) error {
			headers := []record.Header{{Key: []byte(streams.HeaderEventID), Value: []byte(id)}}
			return n.produce(n.partition("t", 0), testBatch{key: []byte("k"), values: []string{id}, headers: headers, producer: producer, sequence: sequence}).Err
		}
		if err := send(0, 0, "old"); err != nil {
			t.Fatal(err)
		}
		c.written = []string{"0=old"}
		c.awaitCold()
		n = c.transferLeadership(n)
		if first, second := send(7, 0, "old"), send(7, 1, "new"); !errors.Is(first, apierr.ErrLoading) || !errors.Is(second, apierr.ErrOutOfOrderSequence) {
			t.Fatalf("got %v and %v, want both batches rejected", first, second)
		}
		c.within(time.Second, "the retry", func() error { return send(7, 0, "old") })
		err := send(7, 1, "new")
		if got := n.read(n.partition("t", 0), 0); !slices.Equal(got, []string{"0=old", "1=new"}) {
			t.Errorf("got %v (%v), want each event once", got, err)
		}
	})
}

func TestLoadedSourcesOutliveTheCache(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTieredCluster(t, t.TempDir(), sameTier, "eventstore.enable", "true")
		n, key := c.leader("t", 0), []byte("k")
		p, id := n.partition("t", 0), record.Header{Key: []byte(streams.HeaderEventID), Value: []byte("id")}
		if err := n.produce(p, testBatch{key: key, values: []string{"old"}, headers: []record.Header{id}}).Err; err != nil {
			t.Fatal(err)
		}
		c.written = []string{"0=old"}
		c.awaitCold()
		builder := record.NewBuilder()
		builder.Add(0, key, nil, []record.Header{id, {Key: []byte(streams.HeaderSource), Value: []byte("other")}})
		sent, err := builder.AppendBatch(nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		batch, rejected := p.validateRecords(sent, time.Now(), new(record.Reader))
		if rejected != nil {
			t.Fatal(rejected.Err)
		}
		config := p.state.shard.streamsConfig(streams.NoRetryWait)
		batch.NoRetry = true
		batch.LoadSources(config, p.ID())
		config.ReadBatch = func(record.Partition, record.Offset, func(record.Batch) error) error { return apierr.ErrLoading }
		if _, duplicate, err := streams.NewSequencer(*config).Check(p.ID(), sent, batch, 1); duplicate || err != nil {
			t.Errorf("got duplicate %t for another source's event: %v", duplicate, err)
		}
	})
}
