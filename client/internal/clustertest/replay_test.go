package clustertest

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/tests/testcluster"
)

// beginTransaction writes a value to topic t in a new transaction, and returns the function that
// ends the transaction.
func beginTransaction(t *testing.T, c *client.Client, value string) (end func(kgo.TransactionEndTry)) {
	t.Helper()
	producer := must(kgo.NewClient(kgo.SeedBrokers(c.Brokers()...), kgo.TransactionalID(value), kgo.TransactionTimeout(15*time.Minute)))
	t.Cleanup(producer.Close)
	if err := errors.Join(producer.BeginTransaction(), producer.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte(value)}).FirstErr()); err != nil {
		t.Fatal(err)
	}
	return func(how kgo.TransactionEndTry) {
		if err := producer.EndTransaction(t.Context(), how); err != nil {
			t.Error(err)
		}
	}
}

func TestReplayVisitsCommittedRecords(t *testing.T) {
	c := onNode(t)
	if err := c.CreateTopics(t.Context(), client.Topic{Name: "t", Partitions: 1}); err != nil {
		t.Fatal(err)
	}
	beginTransaction(t, c, "committed")(kgo.TryCommit)
	endAborted := beginTransaction(t, c, "aborted")
	beforeOpen := must(c.EndOffsets(t.Context(), "t"))
	endOpen := beginTransaction(t, c, "open")
	endAborted(kgo.TryAbort)
	replay := func(to client.Offsets, onRecord func()) string {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var values []string
		err := c.Replay(ctx, client.ReplayRequest{To: to, Visit: func(r client.Record) error {
			if values = append(values, string(r.Value)); len(values) == 1 {
				onRecord()
			}
			return nil
		}})
		if err != nil {
			t.Error(err)
		}
		return strings.Join(values, " ")
	}
	// The abort marker lies behind the open transaction, so no fetch returns it.
	if got := replay(beforeOpen, func() {}); got != "committed" {
		t.Errorf("up to an aborted record: got %q", got)
	}
	end := must(c.EndOffsets(t.Context(), "t"))
	if got := replay(end, func() { endOpen(kgo.TryCommit) }); got != "committed open" {
		t.Errorf("beyond a transaction that commits during the replay: got %q", got)
	}
	endLate := beginTransaction(t, c, "late")
	if got := replay(must(c.EndOffsets(t.Context(), "t")), func() { endLate(kgo.TryAbort) }); got != "committed open" {
		t.Errorf("beyond a transaction that aborts during the replay: got %q", got)
	}
}

// A replay of plain and compressed batches goes on when a leader stops, and fails when its topic is
// deleted.
func TestReplayFollowsLeaders(t *testing.T) {
	cluster := testcluster.Embedded(t, 3)
	c := must(client.New(cluster.ClientConfig()))
	defer c.Close()
	if err := c.CreateTopics(t.Context(), client.Topic{Name: "t", Partitions: 1}); err != nil {
		t.Fatal(err)
	}
	const count = 80 // several fetches
	value := make([]byte, 512<<10)
	var admin *kadm.Client
	for _, codec := range []kgo.CompressionCodec{kgo.ZstdCompression(), kgo.NoCompression()} {
		producer := must(kgo.NewClient(kgo.SeedBrokers(c.Brokers()...), kgo.ProducerBatchCompression(codec)))
		t.Cleanup(producer.Close)
		for range count / 2 {
			must(producer.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: value}).First())
		}
		admin = kadm.NewClient(producer)
	}
	replay := func(atFirst func()) (visited int64, err error) {
		err = c.Replay(t.Context(), client.ReplayRequest{To: client.Offsets{"t": {count}}, Visit: func(r client.Record) error {
			if r.Offset != visited || len(r.Value) != len(value) {
				t.Errorf("record %d has offset %d and %d bytes", visited, r.Offset, len(r.Value))
			}
			if visited++; visited == 1 {
				atFirst()
			}
			return nil
		}})
		return visited, err
	}
	leader := must(admin.ListTopics(t.Context(), "t"))["t"].Partitions[0].Leader
	if visited, err := replay(func() { cluster.Stop(int(leader)) }); visited != count || err != nil {
		t.Errorf("while the leader stops: %d records, %v", visited, err)
	}
	cluster.Start(int(leader))
	cluster.AwaitReady()
	visited, err := replay(func() {
		must(admin.DeleteTopic(t.Context(), "t"))
		cluster.StopAll() // No node serves the topic after that.
		cluster.StartAll()
	})
	if err == nil || !strings.Contains(err.Error(), "UNKNOWN_TOPIC") {
		t.Errorf("while the topic is deleted: %d records, %v", visited, err)
	}
}

// The topic is replaced after the replay has checked its end, and before it connects for its first fetch.
func TestReplayEndsWhenItsTopicIsReplaced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		config := testcluster.NewVirtual(t, 1).ClientConfig()
		admin := must(client.New(config))
		defer admin.Close()
		createWith := func(records ...*client.Record) error {
			producer := must(admin.Producer(client.ProducerConfig{}))
			defer producer.Close()
			err := admin.CreateTopics(t.Context(), client.Topic{Name: "t", Partitions: 1})
			return errors.Join(err, producer.Produce(t.Context(), records...))
		}
		if err := createWith(&client.Record{Topic: "t"}, &client.Record{Topic: "t"}); err != nil {
			t.Fatal(err)
		}
		var replaces atomic.Bool
		dial := config.Dial
		config.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			if replaces.Swap(false) {
				if err := errors.Join(admin.DeleteTopic(ctx, "t"), createWith(&client.Record{Topic: "t"})); err != nil {
					t.Error(err)
				}
			}
			return dial(ctx, network, address)
		}
		c := must(client.New(config))
		defer c.Close()
		end := must(c.EndOffsets(t.Context(), "t"))
		replaces.Store(true)

		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		visited := 0
		err := c.Replay(ctx, client.ReplayRequest{To: end, Visit: func(client.Record) error {
			visited++
			return nil
		}})
		if visited != 1 || err == nil || !strings.Contains(err.Error(), "the log ends at") {
			t.Errorf("%d records, %v", visited, err)
		}
	})
}
