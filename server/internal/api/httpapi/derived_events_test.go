package httpapi_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/tests/testcluster"
)

// A processor writes to the event store "es" as Kafka Streams does, with the headers of its input.
type processor struct {
	*testcluster.Virtual

	t         *testing.T
	kafka     *kgo.Client
	client    *client.Client
	misplaces bool // It chooses the wrong partition, as librdkafka does by default.
}

const processorPartitions = 6

func withProcessor(t *testing.T, misplaces bool, test func(*processor)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		p := &processor{Virtual: testcluster.NewVirtual(t, 3), t: t, misplaces: misplaces}
		config := p.ClientConfig()
		options, err := config.KafkaOptions()
		p.check(err)
		if misplaces {
			options = append(options, kgo.DisableIdempotentWrite())
		}
		p.kafka, err = kgo.NewClient(append(options, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ManualFlushing())...)
		p.check(err)
		defer p.kafka.Close()
		p.client, err = client.New(config)
		p.check(err)
		defer p.client.Close()
		p.check(p.client.CreateTopics(t.Context(),
			client.Topic{Name: "es", Partitions: processorPartitions, Configs: map[string]string{"eventstore.enable": "true"}},
			client.Topic{Name: "tagged", Partitions: 1, Configs: map[string]string{"eventstore.tags": "true"}}))
		test(p)
	})
}

func (p *processor) check(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// send writes a batch to a stream. Each event is a value, or "null", followed by the headers that it adds.
func (p *processor) send(topic, key string, events ...string) error {
	var partition int32
	if topic == "es" {
		if partition = streams.PartitionFor([]byte(key), processorPartitions); p.misplaces {
			partition = (partition + 1) % processorPartitions
		}
	}
	failure := kgo.AbortingFirstErrPromise(p.kafka)
	for _, event := range events {
		value, added, _ := strings.Cut(event, " ")
		r := &kgo.Record{Topic: topic, Partition: partition, Key: []byte(key), Value: []byte(value)}
		if value == "null" {
			r.Value = nil
		}
		for header := range strings.FieldsSeq("ce_id=input ce_source=/shop ce_type=placed " + added) {
			name, text, _ := strings.Cut(header, "=")
			r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: []byte(text)})
		}
		p.kafka.Produce(p.t.Context(), r, failure.Promise())
	}
	p.check(p.kafka.Flush(p.t.Context()))
	return failure.Err()
}

func (p *processor) expectEvents(key string, want int) {
	p.t.Helper()
	events, err := p.client.Stream("es", key).All(p.t.Context())
	if len(events) != want || err != nil {
		p.t.Errorf("stream %s has %d events, want %d: %v", key, len(events), want, err)
	}
}

func TestDerivedEventsWithOneIDAreStored(t *testing.T) {
	const structured = " content-type=application/cloudevents+json"
	outputs := map[string][]string{
		"values":     {"1", "2", "3"},
		"types":      {"1", "1 ce_type=reserved", "1 ce_type=invoiced"},
		"empty":      {"null", "", "0"},
		"structured": {`{"id":"a","type":"x"}` + structured, `{"id":"a","type":"y"}` + structured, `{"id":"a","type":"y","data":1}` + structured},
	}
	for _, misplaces := range []bool{false, true} {
		t.Run(fmt.Sprint("misplaces=", misplaces), func(t *testing.T) {
			withProcessor(t, misplaces, func(p *processor) {
				sendAll := func(more ...string) {
					for key, events := range outputs {
						p.check(p.send("es", key, append(events, events[0])...))
						for _, event := range append(events, more...) {
							p.check(p.send("es", key+"-singly", event))
						}
						p.expectEvents(key, len(events))
						p.expectEvents(key+"-singly", len(events)+len(more))
					}
				}
				sendAll()
				sendAll() // The processor starts again from its last commit.
				p.StopAll()
				p.StartAll() // The leaders must now read the events to compare them.
				sendAll("4")
			})
		})
	}
}

func TestOnlyRetriesOfErasedEventsIgnoreTheData(t *testing.T) {
	withProcessor(t, false, func(p *processor) {
		ctx := p.t.Context()
		for _, key := range []string{"erased", "truncated", "appended"} {
			p.check(p.send("es", key, "1"))
		}
		erased := p.client.Stream("es", "erased")
		_, err := erased.Erase(ctx, client.ExpectAny, client.End)
		p.check(err)
		p.check(erased.AwaitErasure(ctx, nil))
		_, err = p.client.Stream("es", "truncated").Truncate(ctx, client.ExpectAny, client.End)
		p.check(err)
		for range 2 {
			for _, key := range []string{"erased", "truncated"} {
				p.check(p.send("es", key, "1", "2"))
			}
			p.expectEvents("erased", 1) // This is the marker.
			p.expectEvents("truncated", 2)
			other := client.Event{ID: "input", Source: "/shop", Type: "other", Data: []byte("2")}
			if got, err := p.client.Stream("es", "appended").Append(ctx, client.ExpectAny, other); !client.IsReusedID(err) {
				p.t.Errorf("got %+v (%v), want an append with a used id to be rejected", got, err)
			}
			p.StopAll()
			p.StartAll()
		}
	})
}

func TestInheritedExpectedVersionIsRejectedWithTheCause(t *testing.T) {
	withProcessor(t, false, func(p *processor) {
		const first, second = "1 es-expected-version=none", "2 es-expected-version=none"
		p.check(p.send("es", "k", first))
		p.check(p.send("es", "k", first))
		for _, events := range [][]string{{second}, {first, second}} {
			if err := p.send("es", "k", events...); err == nil {
				p.t.Errorf("%q was acknowledged", events)
			}
		}
		p.expectEvents("k", 1)
	})
}

func TestLastHeaderCounts(t *testing.T) {
	withProcessor(t, false, func(p *processor) {
		for _, topic := range []string{"es", "tagged"} {
			p.check(p.send(topic, "k", "1 ce_tags=old ce_id=a ce_type=reserved ce_tags=new ce_subject=x ce_subject=y", "2 ce_id=b ce_type="))
			events, err := p.client.Stream(topic, "k").All(p.t.Context())
			p.check(err)
			got := ""
			for _, e := range events {
				got += fmt.Sprintf("%s,%s,%s,%s;", e.ID, e.Type, e.Subject, e.Extension("tags"))
			}
			if want := "a,reserved,y,new;b,record,,;"; got != want {
				p.t.Errorf("%s: got %s, want %s", topic, got, want)
			}
			for query, want := range map[string]int{
				"streams/k?type=reserved": 1, "streams/k?type=placed": 0, "events?type=record": 1, "events?tag=new": 1, "events?tag=old": 0,
			} {
				p.Eventually(topic+"/"+query, func(context.Context) error {
					if _, body := p.GetFrom(1, "/v1/topics/"+topic+"/"+query); strings.Count(body, `"offset"`) != want {
						return fmt.Errorf("got %s, want %d events", body, want)
					}
					return nil
				})
			}
		}
	})
}
