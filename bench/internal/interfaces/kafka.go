package interfaces

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// produce writes the named count of records. They have the headers of events, and the key, unless that is "".
func produce(topic, key, count string) action {
	return func(s *site, ctx context.Context) error {
		topic, key, first := s.expand(topic), s.expand(key), kgo.AbortingFirstErrPromise(s.kafka)
		prefix := s.expand("$run-$i-")
		for i, value := range s.values[:s.counts[count]] {
			s.kafka.Produce(ctx, &kgo.Record{Topic: topic, Key: []byte(cmp.Or(key, s.keys[i])), Value: value, Headers: []kgo.RecordHeader{
				{Key: "ce_id", Value: []byte(prefix + strconv.Itoa(i))}, {Key: "ce_type", Value: []byte("placed")}, {Key: "ce_source", Value: []byte("/bench")},
			}}, first.Promise())
		}
		return first.Err()
	}
}

// produceAvro writes the values as records of orderSchema, which must have the id 1.
func (s *site) produceAvro(ctx context.Context) error {
	text := func(b []byte, text string) []byte { return append(binary.AppendVarint(b, int64(len(text))), text...) }
	first := kgo.AbortingFirstErrPromise(s.kafka)
	for i, value := range s.values {
		var order struct {
			ID             int64
			Customer, Note string
			Lines          []struct {
				SKU   string
				Price int64
			}
		}
		if err := json.Unmarshal(value, &order); err != nil {
			return err
		}
		encoded := text(text(binary.AppendVarint([]byte{0, 0, 0, 0, 1}, order.ID), order.Customer), order.Note)
		encoded = binary.AppendVarint(encoded, int64(len(order.Lines)))
		for _, line := range order.Lines {
			encoded = binary.AppendVarint(text(encoded, line.SKU), line.Price)
		}
		s.kafka.Produce(ctx, &kgo.Record{Topic: "avro", Key: []byte(s.keys[i]), Value: append(encoded, 0)}, first.Promise())
	}
	return first.Err()
}

// fetch reads the named count of records with a new client.
func fetch(topic, count string) action {
	return func(s *site, ctx context.Context) error { return s.poll(ctx, count, kgo.ConsumeTopics(topic)) }
}

// share receives and accepts the jobs of a queue as a share consumer.
func (s *site) share(ctx context.Context) error {
	return s.poll(ctx, "jobs", kgo.ConsumeTopics("jobs"), kgo.ShareGroup(s.expand("q$run")))
}

func (s *site) poll(ctx context.Context, count string, options ...kgo.Opt) error {
	consumer, err := kgo.NewClient(append(options, kgo.SeedBrokers(s.node.Kafka), kgo.FetchMaxWait(pollInterval))...)
	if err != nil {
		return err
	}
	defer consumer.Close()
	for missing := s.counts[count]; missing > 0; {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		missing -= fetches.NumRecords()
	}
	return nil
}

// metadata describes all topics. It is a plain request, because kadm may answer from its cache.
func (s *site) metadata(ctx context.Context) error {
	_, err := s.kafka.Request(ctx, kmsg.NewPtrMetadataRequest())
	return err
}

func (s *site) createTopic(ctx context.Context) error {
	_, err := kadm.NewClient(s.kafka).CreateTopic(ctx, 4, -1, nil, s.expand("new$run-$i"))
	return err
}

// commit gives the group g$i an offset in each partition of the topic t$i.
func (s *site) commit(ctx context.Context) error {
	var offsets kadm.Offsets
	for partition := range int32(4) {
		offsets.AddOffset(s.expand("t$i"), partition, 0, -1)
	}
	return kadm.NewClient(s.kafka).CommitAllOffsets(ctx, s.expand("g$i"), offsets)
}

func (s *site) allow(ctx context.Context) error {
	rule := kadm.NewACLs().Allow(s.expand("User:u$i")).Topics(s.expand("t$i")).ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpRead)
	results, err := kadm.NewClient(s.kafka).CreateACLs(ctx, rule)
	if err != nil {
		return err
	}
	return results[0].Err
}
