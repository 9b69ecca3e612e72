package clients

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A groupReader joins a group, returns the values of the next records of ordersTopic, commits and leaves.
type groupReader func(brokers, group string, wanted int) []string

func groupReaders(ctx context.Context, t *testing.T) map[string]groupReader {
	program := func(name string, args ...string) groupReader {
		return func(brokers, group string, wanted int) []string {
			out := command(t, []string{"BROKERS=" + brokers, "TOPIC=" + ordersTopic, "GROUP=" + group, fmt.Sprint("WANTED=", wanted)}, "", name, args...)
			return strings.Fields(out)
		}
	}
	return map[string]groupReader{
		"java":       program("java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", javaClient(t, newestKafka, "Consume"), "Consume"),
		"librdkafka": program(librdkafka(t), "librdkafka/consume.py"),
		"kafkajs":    program("node", filepath.Join(kafkajs(t), "consume.mjs")),
		"franz-go": func(brokers, group string, wanted int) (values []string) {
			cl := franz(t, kgo.SeedBrokers(strings.Split(brokers, ",")...), kgo.ConsumerGroup(group), kgo.ConsumeTopics(ordersTopic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
			defer cl.Close()
			for len(values) < wanted {
				fetches := cl.PollFetches(ctx)
				noError(t, fetches.Err())
				fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
			}
			noError(t, cl.CommitUncommittedOffsets(ctx))
			return values
		},
		"sarama": func(brokers, group string, wanted int) []string {
			config, member := sarama.NewConfig(), &countingMember{wanted: wanted}
			config.Consumer.IsolationLevel, config.Consumer.Offsets.Initial = sarama.ReadCommitted, sarama.OffsetOldest
			consumer, err := sarama.NewConsumerGroup(strings.Split(brokers, ","), group, config)
			noError(t, err)
			noError(t, errors.Join(consumer.Consume(ctx, []string{ordersTopic}, member), consumer.Close()))
			return member.values
		},
	}
}

// A countingMember reads one partition with sarama until it has enough values.
type countingMember struct {
	wanted int
	values []string
}

func (*countingMember) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*countingMember) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (m *countingMember) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		session.MarkMessage(message, "")
		if m.values = append(m.values, string(message.Value)); len(m.values) == m.wanted {
			break
		}
	}
	return nil
}

// TestLinkedGroups lets each client's group read on Kafka, on the closed copy, and on the promoted
// one. Each time it stops just before a gap.
func TestLinkedGroups(t *testing.T) {
	longTest(t)
	covers(t, "Kafka "+newestKafka+" as a link's source", "groups of Java, librdkafka, franz-go, sarama and kafkajs continue without a gap or a repeat")
	ctx, l := newLinked(t)
	readers := groupReaders(ctx, t)
	_, err := l.kafka.admin.CreateTopic(ctx, 1, 1, nil, ordersTopic)
	noError(t, err)
	l.broker.restart(t) // The groups then commit a leader epoch that Stela does not have.
	l.run(t)
	writeAndRead := func(phase string, to *site, brokers string) {
		var want []string
		for transaction, commit := range []bool{true, false, true, false} {
			var records []*kgo.Record
			for i := range 10 {
				value := fmt.Sprintf("%s-%d-%d", phase, transaction, i)
				if records = append(records, &kgo.Record{Topic: ordersTopic, Value: []byte(value)}); commit {
					want = append(want, value)
				}
			}
			noError(t, transact(ctx, to.with(kgo.ProducerBatchCompression(kgo.GzipCompression())), commit, records...))
		}
		for group, read := range readers {
			if got := read(brokers, group, len(want)); !slices.Equal(got, want) {
				t.Fatalf("%s has read %q, want %q", group, got, want)
			}
		}
	}
	writeAndRead("kafka", l.kafka, l.broker.address)
	l.awaitEqualGroups(ctx, t, len(readers))
	writeAndRead("closed", l.kafka, bootstrap(l.nodes))
	l.promote(t)
	writeAndRead("promoted", l.stela, bootstrap(l.nodes))
}

// TestLinkedStreams moves an application of Kafka Streams with its local state. Each key's counts must
// be 1, 2, 3 and so on.
func TestLinkedStreams(t *testing.T) {
	longTest(t)
	covers(t, "Kafka Streams "+newestKafka, "moving from Kafka with RocksDB, a repartition topic and its local state")
	const in, out, repartition, keys, step = "words", "counts", "regroup-upper-repartition", 20, 1000
	classes := compileJava(t, javaLibraries(t, "streams-"+newestKafka), "Regroup")
	ctx, l := newLinked(t)
	_, err := l.kafka.admin.CreateTopics(ctx, partitionsEach, 1, nil, in, out)
	noError(t, err)
	written := 0
	write := func(s *site) {
		produceNumbered(ctx, t, franz(t, s.options...), in, step, keys, time.Second)
		written += step
	}
	awaitCounts := func(s *site) {
		await(ctx, t, "all records are counted in "+s.name, func() error {
			<-time.After(time.Second) // Reading all counts takes CPU time from the application.
			counts, reached := slices.Concat(readCommitted(ctx, t, s, out)...), map[string]int{}
			for _, r := range counts {
				key := string(r.Key)
				if reached[key]++; string(r.Value) != strconv.Itoa(reached[key]) || reached[key] > written/keys {
					t.Fatalf("count number %d of %s is %s", reached[key], key, r.Value)
				}
			}
			if len(counts) != written {
				return fmt.Errorf("%d of %d counts", len(counts), written)
			}
			return nil
		})
	}
	env := []string{"IN=" + in, "OUT=" + out, "STATE=" + t.TempDir()}
	application := startJava(t, classes, append(env, "BROKERS="+l.broker.address), "Regroup")
	running, _ := l.run(t)
	write(l.kafka)
	awaitCounts(l.kafka)
	l.catchUp(ctx, t)

	running.Kill()
	await(ctx, t, "the application purges records that the link lacks", func() error {
		write(l.kafka)
		starts, err := l.kafka.admin.ListStartOffsets(ctx, repartition)
		noError(t, err)
		ends, err := l.stela.admin.ListEndOffsets(ctx, repartition)
		ends.Each(func(end kadm.ListedOffset) {
			if start := starts[repartition][end.Partition]; end.Offset <= 0 || start.Offset <= end.Offset {
				err = fmt.Errorf("Kafka starts at %d, and the copy ends at %d", start.Offset, end.Offset)
			}
		})
		return err
	})
	_, log := l.run(t)
	write(l.kafka)
	application.stop(t)
	write(l.kafka)
	l.promote(t)

	application = startJava(t, classes, append(env, "BROKERS="+bootstrap(l.nodes)), "Regroup")
	write(l.stela)
	awaitCounts(l.stela)
	application.stop(t)
	awaitCounts(l.stela)
	if output := application.output.String(); regexp.MustCompile(`restored [1-9]`).MatchString(output) || !strings.Contains(output, "restored 0") {
		t.Error("the application has not used its local state")
	}
	if strings.Contains(log.String(), "stopped") {
		t.Error("a topic had stopped")
	}
}
