package clustertest

import (
	"context"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/client"
)

// A consumer is one life of a franz-go worker, which fetches ahead from all nodes.
type consumer struct {
	*kgo.Client

	ctx   context.Context
	crash func() // cuts its connections
	// counts has the delivery count that each job had when it was last polled, in any life.
	counts map[string]int32
	t      *testing.T
}

func (f *fixture) consumer(queue, topic string) *consumer {
	f.t.Helper()
	alive, crash := context.WithCancel(f.t.Context())
	config := f.ClientConfig()
	kafka, err := kgo.NewClient(kgo.SeedBrokers(config.Brokers...), kgo.ShareGroup(queue), kgo.ConsumeTopics(topic), kgo.FetchMaxWait(time.Second),
		kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
			if alive.Err() != nil {
				return nil, alive.Err()
			}
			conn, err := config.Dial(ctx, network, address)
			if err == nil {
				context.AfterFunc(alive, func() { conn.Close() })
			}
			return conn, err
		}))
	f.check(err)
	return &consumer{kafka, alive, func() { crash(); time.Sleep(time.Millisecond) }, map[string]int32{}, f.t}
}

// poll returns the next jobs after a moment in which the client fetches more.
func (c *consumer) poll(limit int) []*kgo.Record {
	ctx, cancel := context.WithTimeout(c.ctx, 3*time.Second)
	defer cancel()
	defer time.Sleep(20 * time.Millisecond)
	records := c.PollRecords(ctx, limit).Records()
	for _, r := range records {
		if last := c.counts[string(r.Value)]; r.DeliveryCount() <= last {
			c.t.Errorf("job %s has the delivery count %d after %d", r.Value, r.DeliveryCount(), last)
		}
		c.counts[string(r.Value)] = r.DeliveryCount()
	}
	return records
}

// accept accepts up to a number of jobs, one at a time. It stops at a bad one.
func (c *consumer) accept(jobs int, isBad func(*kgo.Record) bool) {
	for range jobs {
		records := c.poll(1)
		if len(records) == 0 || isBad(records[0]) {
			return
		}
		records[0].Ack(kgo.AckAccept)
	}
	c.FlushAcks(c.ctx)
	time.Sleep(100 * time.Millisecond)
}

func TestKafkaWorkersLoseOnlyTheBadJob(t *testing.T) {
	const jobs, partitions = 60, 3
	never, isBad := func(*kgo.Record) bool { return false }, func(r *kgo.Record) bool { return string(r.Value) == "7" }
	releaseBatches := func(c *consumer) {
		for records := c.poll(0); len(records) > 0; records = c.poll(0) {
			if slices.ContainsFunc(records, isBad) {
				c.MarkAcks(kgo.AckRelease)
			}
		}
	}
	workers := []struct {
		name, limit string
		failed      int64
		live        func(*consumer)
	}{
		{"closes", "5", 0, func(c *consumer) { c.accept(6, never) }},
		{"closes-with-two-attempts", "2", 0, func(c *consumer) { c.accept(15, never) }},
		{"closes-after-three-jobs", "5", 0, func(c *consumer) { c.accept(3, never) }},
		{"closes-with-one-attempt", "1", 0, func(c *consumer) { c.accept(15, never) }},
		{"releases-batches", "5", 1, releaseBatches},
		{"releases-with-two-attempts", "2", 1, releaseBatches},
		{"crashes-on-a-job", "5", 1, func(c *consumer) { c.accept(2*jobs, isBad); c.crash() }},
		{"closes-on-a-job", "5", 1, func(c *consumer) { c.accept(2*jobs, isBad) }},
	}
	for _, nodes := range []int{1, 3} {
		withQueue(t, nodes, nil, func(f *fixture) {
			f.check(f.client.CreateTopics(f.t.Context(), client.Topic{Name: "spread", Partitions: partitions}))
			var records []*client.Record
			for i := range jobs {
				records = append(records, &client.Record{Topic: "spread", Key: fmt.Append(nil, i), Value: fmt.Append(nil, i)})
			}
			f.check(f.producer.Produce(f.t.Context(), records...))
			for _, w := range workers {
				queue := f.client.Queue(w.name)
				_, err := queue.Declare(f.t.Context(), client.QueueConfig{Topics: []string{"spread"}, Configs: map[string]string{"share.delivery.count.limit": w.limit, "share.retry.backoff.ms": "0"}})
				f.check(err)
				var status client.QueueStatus
				counts := map[string]int32{}
				for life := 0; life == 0 || status.Backlog > 0 && life < 30; life++ {
					c := f.consumer(w.name, "spread")
					c.counts = counts
					w.live(c)
					c.Close()
					status, err = queue.Describe(f.t.Context())
					f.check(err)
				}
				if status.Failed != w.failed || status.Accepted != jobs-w.failed {
					t.Errorf("%d nodes, a worker that %s: %+v", nodes, w.name, status.QueueCounts)
				}
			}
		})
	}
}

// Like librdkafka, this worker asks one node after the other.
func TestIdleNodeDoesNotDelaySingleRecords(t *testing.T) {
	withQueue(t, 3, []string{"share.delivery.count.limit=2"}, func(f *fixture) {
		ctx := f.t.Context()
		f.check(f.client.CreateTopics(ctx, client.Topic{Name: "spread", Partitions: 6}))
		_, err := f.queue.Declare(ctx, client.QueueConfig{Topics: []string{"spread"}})
		f.check(err)
		time.Sleep(time.Minute) // The leaders spread out.
		f.send("a")
		f.acknowledge(client.Outcomes{Release: f.expect("a")})
		topics, err := f.admin.ListTopics(ctx, topic, "spread")
		f.check(err)
		idle := int32(0)
		for topics["spread"].Partitions[idle].Leader == topics[topic].Partitions[0].Leader {
			if idle++; idle == 6 {
				f.t.Fatal("one node leads all partitions")
			}
		}
		options, err := f.ClientConfig().KafkaOptions()
		f.check(err)
		kafka, err := kgo.NewClient(options...)
		f.check(err)
		defer kafka.Close()
		fetch := func(name string, partition, epoch int32, acks ...kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch) time.Duration {
			request, begin := kmsg.NewPtrShareFetchRequest(), time.Now()
			request.GroupID, request.MemberID, request.ShareSessionEpoch = new("q"), new("AAAAAAAAAAAAAAAAAAAAAQ"), epoch
			request.MaxWaitMillis, request.MaxRecords, request.MaxBytes = 500, 10, 1<<20
			request.Topics = []kmsg.ShareFetchRequestTopic{{
				TopicID: topics[name].ID, Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: partition, AcknowledgementBatches: acks}},
			}}
			response, err := request.RequestWith(ctx, kafka.Broker(int(topics[name].Partitions[partition].Leader)))
			if err != nil || response.ErrorCode != 0 {
				f.t.Fatalf("%+v: %v", response, err)
			}
			return time.Since(begin)
		}
		fetch("spread", idle, 0)
		fetch(topic, 0, 0)
		fetch(topic, 0, 1, kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{AcknowledgeTypes: []int8{1}})
		soon := fetch("spread", idle, 1)
		time.Sleep(time.Second)
		if later := fetch("spread", idle, 2); soon > 100*time.Millisecond || later < 500*time.Millisecond || f.status().Accepted != 1 {
			t.Errorf("the idle node waited for %v, and later for %v: %+v", soon, later, f.status().QueueCounts)
		}
	})
}
