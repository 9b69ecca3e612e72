package transfer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/tests/testcluster"
)

// A killer ends an import when the node has stored a write, before the import learns of that.
type killer struct{ kill context.CancelFunc }

func (k killer) OnBrokerRead(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == kmsg.Produce.Int16() {
		k.kill()
		time.Sleep(time.Second)
	}
}

func importUntilKilled(t *testing.T, nodes *testcluster.Virtual, c Cluster, request Request) (Result, error) {
	ctx, kill := context.WithCancel(t.Context())
	defer kill()
	kafka, err := kgo.NewClient(kgo.SeedBrokers(nodes.Kafka(1)), kgo.Dialer(nodes.ClientConfig().Dial), kgo.WithHooks(killer{kill}))
	if err != nil {
		t.Fatal(err)
	}
	defer kafka.Close()
	defer time.Sleep(2 * time.Second) // The killer still holds the response.
	c.Kafka = kafka
	return c.Import(ctx, request)
}

// equalRecords returns a source whose records differ only in their offsets.
func equalRecords(offsets []int64, bytes int) Source {
	now, value := time.Now().UnixMilli(), make([]byte, bytes)
	return func(_ context.Context, visit func(*recordline.Record) error) (_ *recordline.Topic, err error) {
		for i := 0; i < len(offsets) && err == nil; i++ {
			err = visit(&recordline.Record{Offset: offsets[i], Timestamp: now, Value: value})
		}
		return &recordline.Topic{Partitions: 1}, err
	}
}

func TestImportResumesAfterEachWrite(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, nodes := t.Context(), testcluster.NewVirtual(t, 1)
		library, err := client.New(nodes.ClientConfig())
		if err != nil {
			t.Fatal(err)
		}
		defer library.Close()
		if err := library.CreateTopics(ctx, client.Topic{Name: "open", Partitions: 1}, client.Topic{Name: "appended", Partitions: 1}); err != nil {
			t.Fatal(err)
		}
		c := Cluster{Library: library, Progress: func(string, int64, int64) {}, Note: t.Logf}
		sparse, dense := []int64{5, 6, 20}, []int64{0, 1, 2}
		for topic, test := range map[string]struct {
			bytes int // Only two such records fit into a request.
			want  []int64
		}{"new": {6 << 20, sparse}, "open": {200 << 10, dense}, "appended": {200 << 10, dense}} {
			request := Request{Topic: topic, Source: equalRecords(sparse, test.bytes), Append: topic == "appended"}
			var found []int64
			for done := false; !done; {
				result, err := importUntilKilled(t, nodes, c, request)
				if found, done = append(found, result.Present), err == nil; len(found) > 5 {
					t.Fatalf("%s: the import does not end: %v", topic, err)
				}
			}
			ends, err := library.EndOffsets(ctx, topic)
			if err != nil {
				t.Fatal(err)
			}
			var got []int64
			err = c.read(ctx, topic, ends, func(r *recordline.Record) error {
				got = append(got, r.Offset)
				return nil
			})
			if err != nil || !slices.Equal(got, test.want) || !slices.Contains(found, 2) {
				t.Errorf("%s has the offsets %v, want %v; the attempts found %v records: %v", topic, got, test.want, found, err)
			}
		}
	})
}

func TestImportSaysWhyItWaits(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, nodes := t.Context(), testcluster.NewVirtual(t, 3)
		library, err := client.New(nodes.ClientConfig())
		if err != nil {
			t.Fatal(err)
		}
		defer library.Close()
		kafka, err := kgo.NewClient(kgo.SeedBrokers(nodes.Kafka(1)), kgo.Dialer(nodes.ClientConfig().Dial))
		if err != nil {
			t.Fatal(err)
		}
		defer kafka.Close()
		var notes []string
		c := Cluster{Kafka: kafka, Library: library, Progress: func(string, int64, int64) {}, Note: func(format string, args ...any) {
			notes = append(notes, fmt.Sprintf(format, args...))
		}}
		request := Request{Topic: "open", Source: equalRecords([]int64{0}, 1), Configs: map[string]string{"min.insync.replicas": "3"}}
		if _, err := c.Import(ctx, request); err != nil || len(notes) > 0 {
			t.Fatalf("with all nodes, the notes are %q: %v", notes, err)
		}
		nodes.Stop(3)
		time.Sleep(30 * time.Second) // The node drops out of the in-sync replicas.
		request.Source = equalRecords([]int64{1}, 2)
		for _, request.Topic = range []string{"open", "new"} {
			notes, request.Append = nil, request.Topic == "open"
			_, err := c.Import(ctx, request)
			if !errors.Is(err, kerr.NotEnoughReplicas) || len(notes) != 1 || !strings.Contains(notes[0], "min.insync.replicas") {
				t.Errorf("%s: the notes are %q: %v", request.Topic, notes, err)
			}
		}
	})
}
