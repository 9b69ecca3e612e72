package broker

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/streams"
)

// newConvertedCluster has one cold event, whose source is not in the index.
func newConvertedCluster(t *testing.T, id record.Header) *tieredCluster {
	c := newClusterWithTier(t, t.TempDir(), sameTier)
	c.create("t", 1, "segment.ms", "1000")
	n := c.leader("t", 0)
	n.mustProduce(n.partition("t", 0), testBatch{key: []byte("k"), values: []string{"old"}, headers: []record.Header{id}})
	for _, change := range []meta.ConfigChange{
		{Name: meta.KeyEventStore, Value: new("true")}, {Name: meta.KeyRemoteStorage, Value: new("true")}, {Name: meta.KeyLocalMs, Value: new("0")},
	} {
		c.eventually(change.Name, func() error {
			response, err := n.controller.Submit(t.Context(), &meta.IncrementalAlterConfigs{
				Resources:   []meta.ChangeConfigs{{Resource: meta.Resource{Type: meta.ResourceTopic, Name: "t"}, Changes: []meta.ConfigChange{change}}},
				Conversions: map[string]meta.ConversionCheck{"t": {Topic: n.View().TopicByName("t").ID, Partitions: 1}},
			})
			if err != nil {
				return err
			}
			return response.(*meta.AlterConfigsResult).Resources[0].Err
		})
	}
	c.written = []string{"0=old"}
	c.awaitCold()
	return c
}

func TestColdRetryKeepsOrderOfNewProducer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newConvertedCluster(t, record.Header{Key: []byte(streams.HeaderEventID), Value: []byte("old")})
		n := c.leader("t", 0)
		send := func(producer int64, sequence int32, id string) error {
			headers := []record.Header{{Key: []byte(streams.HeaderEventID), Value: []byte(id)}}
			return n.produce(n.partition("t", 0), testBatch{key: []byte("k"), values: []string{id}, headers: headers, producer: producer, sequence: sequence}).Err
		}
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
		key, id := []byte("k"), record.Header{Key: []byte(streams.HeaderEventID), Value: []byte("id")}
		p := newConvertedCluster(t, id).leader("t", 0).partition("t", 0)
		builder := record.NewBuilder()
		builder.Add(0, key, []byte("old"), []record.Header{id})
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
		batch.LoadDigests(config, p.ID())
		config.ReadBatch = func(record.Partition, record.Offset, func(record.Batch) error) error { return apierr.ErrLoading }
		if _, duplicate, err := streams.NewSequencer(*config).Check(p.ID(), sent, batch, 1); !duplicate || err != nil {
			t.Errorf("got duplicate %t for a repeat: %v", duplicate, err)
		}
	})
}
