package clients

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"
)

func TestKafkaGo(t *testing.T) {
	covers(t, "kafka-go", basics)
	ctx, cancel := context.WithTimeout(t.Context(), smokeTimeout)
	defer cancel()
	topic := unique("kafka-go")
	client := &kafka.Client{Addr: kafka.TCP(strings.Split(brokers, ",")...)}
	created, err := client.CreateTopics(ctx, &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{{Topic: topic, NumPartitions: 3, ReplicationFactor: 3}}})
	if err != nil || created.Errors[topic] != nil {
		t.Fatal(err, created)
	}
	for i, name := range codecs {
		produceKafkaGo(ctx, t, topic, kafka.Compression(i), perCodec, func(n int) string { return padded(name, n) })
	}
	readKafkaGo(ctx, t, topic, len(codecs)*perCodec)
	produceKafkaGo(ctx, t, topic, 0, 10, func(n int) string { return fmt.Sprint("later-", n) })
	for _, value := range readKafkaGo(ctx, t, topic, 10) {
		if !strings.HasPrefix(value, "later-") {
			t.Errorf("after coming back the group read %q", value)
		}
	}
	fetchKafkaGo(ctx, t, client, topic, len(codecs)*perCodec+10)
	checkStored(t, topic, perCodec, codecs...)
}

func produceKafkaGo(ctx context.Context, t *testing.T, topic string, codec kafka.Compression, count int, value func(int) string) {
	t.Helper()
	w := &kafka.Writer{
		Addr: kafka.TCP(strings.Split(brokers, ",")...), Topic: topic, Balancer: kafka.Murmur2Balancer{}, RequiredAcks: kafka.RequireAll,
		Compression: codec, BatchTimeout: 20 * time.Millisecond,
	}
	var messages []kafka.Message
	for n := range count {
		messages = append(messages, kafka.Message{Key: fmt.Append(nil, "k", n), Value: []byte(value(n))})
	}
	if err := errors.Join(w.WriteMessages(ctx, messages...), w.Close()); err != nil {
		t.Fatalf("produce with codec %v: %v", codec, err)
	}
}

// readKafkaGo reads the wanted number of records as a member of a group, commits and leaves.
func readKafkaGo(ctx context.Context, t *testing.T, topic string, wanted int) []string {
	t.Helper()
	r := kafka.NewReader(kafka.ReaderConfig{
		Brokers: strings.Split(brokers, ","), GroupID: topic, Topic: topic, StartOffset: kafka.FirstOffset, MaxWait: 200 * time.Millisecond,
	})
	var values []string
	var seen []kafka.Message
	for len(values) < wanted {
		m, err := r.FetchMessage(ctx)
		if err != nil {
			t.Fatalf("%d of %d records: %v", len(values), wanted, err)
		}
		seen, values = append(seen, m), append(values, string(m.Value))
	}
	if err := errors.Join(r.CommitMessages(ctx, seen...), r.Close()); err != nil {
		t.Fatal(err)
	}
	return values
}

// fetchKafkaGo reads with the low-level client, which sends the id of a fetch session that does not exist.
func fetchKafkaGo(ctx context.Context, t *testing.T, client *kafka.Client, topic string, wanted int) {
	t.Helper()
	seen := 0
	for partition := range 3 {
		for offset, end := int64(0), int64(1); offset < end; {
			out, err := client.Fetch(ctx, &kafka.FetchRequest{Topic: topic, Partition: partition, Offset: offset, MinBytes: 1, MaxBytes: 1 << 20, MaxWait: 100 * time.Millisecond})
			if err != nil || out.Error != nil {
				t.Fatal(err, out)
			}
			for end = out.HighWatermark; ; {
				r, err := out.Records.ReadRecord()
				if errors.Is(err, io.EOF) {
					break
				}
				if err != nil {
					t.Fatal(err)
				}
				if r.Offset >= offset {
					offset, seen = r.Offset+1, seen+1
				}
			}
		}
	}
	if seen != wanted {
		t.Errorf("the low-level client read %d records, wanted %d", seen, wanted)
	}
}
