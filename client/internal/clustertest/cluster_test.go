package clustertest

import (
	"errors"
	"testing"

	"github.com/stela-db/stela/client"
)

func TestHTTPOfAnotherCluster(t *testing.T) {
	named := startNode(t)
	other := startNode(t)
	open := func(config client.Config) *client.Client {
		c := must(client.New(config))
		t.Cleanup(c.Close)
		return c
	}
	create(t, open(other), "t", 1)
	create(t, open(named), "u", 1)
	event := client.Event{ID: "a", Type: "x", Source: "/s", Data: []byte("1")}
	mixed := open(client.Config{Brokers: []string{" PLAINTEXT://" + named.Brokers[0]}, HTTP: other.HTTP, SameCluster: true})
	_, appended := mixed.Stream("t", "k").Append(t.Context(), client.ExpectAny, event)
	_, read := mixed.Stream("t", "k").All(t.Context())
	for call, err := range map[string]error{"Append": appended, "All": read, "CheckCluster": mixed.CheckCluster(t.Context())} {
		if !errors.Is(err, client.ErrOtherCluster) {
			t.Errorf("%s: got %v, want %v", call, err, client.ErrOtherCluster)
		}
	}
	if end := must(open(other).EndOffsets(t.Context(), "t")); end.Events() != 0 {
		t.Errorf("the other cluster has records: %s", end)
	}

	named.SameCluster = true
	same := open(named)
	_, appended = same.Stream("u", "k").Append(t.Context(), client.ExpectAny, event)
	events, read := same.Stream("u", "k").All(t.Context())
	if err := errors.Join(appended, read, same.CheckCluster(t.Context())); err != nil || len(events) != 1 {
		t.Errorf("within one cluster: %d events, %v", len(events), err)
	}
}

func TestProduceLargeRecord(t *testing.T) {
	c := onNode(t)
	if err := c.CreateTopics(t.Context(), client.Topic{Name: "t", Partitions: 1, Configs: map[string]string{"max.message.bytes": "8000000"}}); err != nil {
		t.Fatal(err)
	}
	producer := must(c.Producer(client.ProducerConfig{BatchBytes: 8_000_000}))
	defer producer.Close()
	if err := producer.Produce(t.Context(), &client.Record{Topic: "t", Value: make([]byte, 2<<20)}); err != nil {
		t.Error(err)
	}
}
