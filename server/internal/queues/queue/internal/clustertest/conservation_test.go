package clustertest

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
)

const (
	noHold = "share.retention.hold.enable=false"
	// cleaningTime is enough for a pass of retention and one of compaction.
	cleaningTime = 6 * time.Minute
)

// alter sets configs of a topic, given as name=value.
func (f *fixture) alter(name string, configs ...string) {
	f.t.Helper()
	for _, config := range configs {
		key, value, _ := strings.Cut(config, "=")
		results, err := f.admin.AlterTopicConfigs(f.t.Context(), []kadm.AlterConfig{{Name: key, Value: &value}}, name)
		f.check(err)
		f.check(results[0].Err)
	}
}

// declare adds topics to the queue, and returns the warnings.
func (f *fixture) declare(topics ...string) string {
	f.t.Helper()
	warnings, err := f.queue.Declare(f.t.Context(), client.QueueConfig{Topics: topics})
	f.check(err)
	return strings.Join(warnings, "\n")
}

func TestCompactedJobsAreCounted(t *testing.T) {
	withQueue(t, 1, []string{noHold}, func(f *fixture) {
		f.send("a1", "b1", "a2", "c1") // These are pending when compaction runs, and the others are beyond the cursor.
		f.acknowledge(client.Outcomes{Release: f.expect("a1", "b1", "a2", "c1")})
		f.send("a3")
		f.send("d1", "a4", "a5")
		f.alter(topic, "cleanup.policy=compact", "max.compaction.lag.ms=1000")
		time.Sleep(cleaningTime)
		f.acknowledge(client.Outcomes{Accept: f.expect("b1", "c1", "d1", "a5")})
		f.Stop(1)
		f.StartAll()
		if got := f.status().QueueCounts; got.Accepted != 4 || got.Removed != 4 || got.Expired+got.Backlog != 0 {
			t.Errorf("%+v", got)
		}
	})
}

func TestQueueHoldsBackRetention(t *testing.T) {
	for _, configs := range [][]string{{"retention.ms=1000"}, {"retention.bytes=1"}, {"cleanup.policy=compact", "max.compaction.lag.ms=1000"}} {
		t.Run(configs[0], func(t *testing.T) {
			withQueue(t, 1, nil, func(f *fixture) {
				f.alter(topic, configs...)
				for _, value := range []string{"a1", "a2", "a3", "a4"} {
					f.send(value)
				}
				time.Sleep(cleaningTime)
				got := f.expect("a1", "a2", "a3", "a4")
				f.acknowledge(client.Outcomes{Accept: []string{got[0], got[1], got[3]}, Release: got[2:3]})
				time.Sleep(cleaningTime)
				f.expect("a3")
				f.check(f.queue.Reset(f.t.Context(), topic, "earliest"))
				if left, err := f.queue.Peek(f.t.Context(), topic, 0, 0, 1); err != nil || len(left) != 1 || left[0].Offset == 0 {
					t.Errorf("the topic begins with %+v: %v", left, err)
				}
			})
		})
	}
}

func TestLargeDeadLettersKeepTheirCopies(t *testing.T) {
	withQueue(t, 3, nil, func(f *fixture) {
		f.alter(topic, "max.message.bytes=6000000")
		values := []string{"a", strings.Repeat("b", 2<<20), strings.Repeat("c", 5<<20)} // The last one exceeds a call between nodes.
		options, err := f.ClientConfig().KafkaOptions()
		f.check(err)
		producer, err := kgo.NewClient(append(options, kgo.ProducerBatchMaxBytes(6<<20))...)
		f.check(err)
		defer producer.Close()
		for _, value := range values {
			f.check(producer.ProduceSync(f.t.Context(), &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr())
			f.acknowledge(client.Outcomes{Reject: f.expect(value)})
		}
		f.status()
		f.trim(3)
		for _, value := range values {
			if got, err := f.queue.Redrive(f.t.Context(), 1); err != nil || got.Returned != 1 {
				f.t.Fatalf("%d bytes: %+v, %v", len(value), got, err)
			}
			f.expect(value)
		}
		f.alter(deadTopic, "max.message.bytes=2000")
		if warnings := f.declare(topic); !strings.Contains(warnings, "max.message.bytes") {
			t.Errorf("the warnings are %q", warnings)
		}
	})
}

func TestRedriveKeepsLettersThatCannotReturnYet(t *testing.T) {
	withQueue(t, 1, nil, func(f *fixture) {
		ctx := f.t.Context()
		f.check(f.client.CreateTopics(ctx, client.Topic{Name: "other", Partitions: 4}))
		f.declare("other")
		for _, key := range []string{"a", "b", "c", "d"} {
			f.check(f.producer.Produce(ctx, &client.Record{Topic: "other", Key: []byte(key), Value: []byte(key)}))
			messages, err := f.queue.Receive(ctx, "other", 1, time.Second)
			f.check(err)
			_, err = f.queue.Acknowledge(ctx, "other", client.Outcomes{Reject: []string{messages[0].Receipt}})
			f.check(err)
		}
		f.status()
		f.send("x")
		f.acknowledge(client.Outcomes{Reject: f.expect("x")})
		f.status()
		_, err := f.admin.DeleteTopic(ctx, "other")
		f.check(err)
		if got, err := f.queue.Redrive(ctx, 1); err != nil || got.Returned != 1 || got.Lost != 0 {
			t.Errorf("behind the letters of a deleted topic: %+v, %v", got, err)
		}
		f.check(f.client.CreateTopics(ctx, client.Topic{Name: "other", Partitions: 1}))
		if got, err := f.queue.Redrive(ctx, 100); err != nil || got.Postponed != 4 || !strings.Contains(got.Problem, "other") {
			t.Errorf("before the topic is added: %+v, %v", got, err)
		}
		f.declare("other")
		f.redrive(client.Redriven{Returned: 4})
	})
}
