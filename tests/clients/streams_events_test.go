package clients

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/tests/testcluster"
	"github.com/twmb/franz-go/pkg/kgo"
)

// eventStores holds the clients of a test in which Kafka Streams reads and writes event stores.
type eventStores struct {
	t      *testing.T
	nodes  *testcluster.Cluster
	kafka  *kgo.Client
	client *client.Client
}

func startEventStores(ctx context.Context, t *testing.T, topics ...string) *eventStores {
	t.Helper()
	s := &eventStores{t: t, nodes: startNodes(t)}
	s.kafka = franz(t, kgo.SeedBrokers(s.nodes.Brokers()...))
	var err error
	if s.client, err = client.New(s.nodes.ClientConfig()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.client.Close)
	for _, name := range topics {
		if err := s.client.CreateTopics(ctx, client.Topic{Name: name, Partitions: 3, Configs: map[string]string{"eventstore.enable": "true"}}); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// produce writes a record whose headers are given as NAME=VALUE.
func (s *eventStores) produce(ctx context.Context, topic, key, value string, headers ...string) {
	s.t.Helper()
	r := &kgo.Record{Topic: topic, Key: []byte(key), Value: []byte(value)}
	for _, header := range headers {
		name, text, _ := strings.Cut(header, "=")
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: []byte(text)})
	}
	if err := s.kafka.ProduceSync(ctx, r).FirstErr(); err != nil {
		s.t.Fatal(err)
	}
}

// await waits for the last of a stream's events, each as "ID TYPE DATA", and then compares all of them.
func (s *eventStores) await(ctx context.Context, topic, key string, want []string) {
	s.t.Helper()
	var got []string
	eventually(ctx, s.t, "the events of "+key, func() (bool, error) {
		events, err := s.client.Stream(topic, key).All(ctx)
		got = got[:0]
		for _, e := range events {
			got = append(got, fmt.Sprintf("%s %s %s", e.ID, e.Type, e.Data))
		}
		return slices.Contains(got, want[len(want)-1]), err
	})
	if !slices.Equal(got, want) {
		s.t.Errorf("stream %s has %q, want %q", key, got, want)
	}
}

// TestStreamsBetweenEventStores runs the application of docs/streams.md. Its second run has another
// application id, so it processes all input again, as after a crash before the first commit.
func TestStreamsBetweenEventStores(t *testing.T) {
	covers(t, "Kafka Streams "+newestKafka, "filtering, splitting and enriching one event store into another")
	const orders = 30
	libraries := javaLibraries(t, "streams-"+newestKafka)
	ctx, cancel := context.WithTimeout(t.Context(), smokeTimeout)
	defer cancel()
	s := startEventStores(ctx, t, "orders", "picking")
	if err := s.client.CreateTopics(ctx, client.Topic{Name: "cities", Partitions: 1}); err != nil {
		t.Fatal(err)
	}
	s.produce(ctx, "cities", "ada", "London")

	var want []string
	for run := range 2 {
		id := "e" + strconv.Itoa(run)
		for order := range orders {
			key := "order-" + strconv.Itoa(order)
			s.produce(ctx, "orders", key, `{"items":["ignored"]}`, "ce_id=viewed-"+id, "ce_source=/shop", "ce_type=order.viewed")
			s.produce(ctx, "orders", key, `{"customer":"ada","items":["pen","pen","ink"]}`,
				"ce_id="+id, "ce_source=/shop", "ce_type=order.placed", "es-expected-version="+strconv.Itoa(2*run))
		}
		for i, item := range []string{"pen", "pen", "ink"} {
			want = append(want, fmt.Sprintf(`%s-%d item.ordered {"item":%q,"customer":"ada","city":"London"}`, id, i, item))
		}

		page := readManual(t, "../../docs/streams.md", "127.0.0.1:9092", bootstrap(s.nodes), `"picker"`, `"picker-`+id+`"`)
		dir := t.TempDir()
		source := filepath.Join(dir, "Picker.java")
		if err := os.WriteFile(source, []byte(page.block(t, "class Picker")), 0o600); err != nil {
			t.Fatal(err)
		}
		application := startJava(t, libraries, nil, "-Djava.io.tmpdir="+dir, source)
		for order := range orders {
			s.await(ctx, "picking", "order-"+strconv.Itoa(order), want)
		}
		application.stop(t)
		s.nodes.StopAll() // The new leaders must read the stored events to recognize the repeats.
		s.nodes.StartAll()
	}
}

// TestStreamsWithCopiedHeaders runs an application whose outputs keep the headers of their input.
func TestStreamsWithCopiedHeaders(t *testing.T) {
	classes := compileJava(t, javaLibraries(t, "streams-"+newestKafka), "Inherit")
	ctx, cancel := context.WithTimeout(t.Context(), smokeTimeout)
	defer cancel()
	s := startEventStores(ctx, t, "lists", "parts")
	s.produce(ctx, "lists", "k", "1,2,3", "ce_id=a", "ce_type=listed")
	s.produce(ctx, "lists", "k", "4", "ce_id=b", "ce_type=listed")
	application := startJava(t, classes, []string{"BROKERS=" + bootstrap(s.nodes)}, "-Djava.io.tmpdir="+t.TempDir(), "Inherit")
	s.await(ctx, "parts", "k", []string{"a listed 1", "a listed 2", "a listed 3", "b listed 4"})

	s.produce(ctx, "lists", "k", "5", "es-expected-version=1")
	eventually(ctx, t, "the application prints the cause and the remedy", func() (bool, error) {
		output := application.output.Tail(200)
		return strings.Contains(output, "header es-expected-version") && strings.Contains(output, "remove the header"), nil
	})
}
