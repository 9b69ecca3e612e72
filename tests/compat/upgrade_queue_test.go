package compat

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
)

// work runs a worker on a new queue until the test ends. The function counts the distinct values that it has got.
func (n *nodes) work(topic string) func() int {
	var mu sync.Mutex // guards seen
	seen := map[string]bool{}
	queue := n.client().Queue("workers")
	_, err := queue.Declare(n.t.Context(), client.QueueConfig{Topics: []string{topic}, Configs: map[string]string{"share.record.lock.duration.ms": "3000"}})
	must(n.t, "declare a queue", err)
	var worker sync.WaitGroup
	n.t.Cleanup(worker.Wait)
	worker.Go(func() { // ends with the test
		err := queue.Work(n.t.Context(), client.WorkerConfig{Topic: topic, Concurrency: 500}, func(_ context.Context, m *client.Message) error {
			mu.Lock()
			defer mu.Unlock()
			seen[string(m.Value)] = true
			return nil
		})
		if err != nil {
			n.t.Errorf("work: %v", err)
		}
	})
	return func() int {
		mu.Lock()
		defer mu.Unlock()
		return len(seen)
	}
}

// leaveJobs creates a queue with an accepted, a dead, a released and a waiting job. The function checks
// that a cluster still has them.
func (n *nodes) leaveJobs() func(*nodes) {
	t, ctx := n.t, n.t.Context()
	t.Helper()
	must(t, "create", n.client().CreateTopics(ctx, client.Topic{Name: "jobs", Partitions: 1, Configs: map[string]string{"retention.ms": "-1"}}))
	queue := n.client().Queue("left")
	_, err := queue.Declare(ctx, client.QueueConfig{Topics: []string{"jobs"}, DeadLetters: "dlq.left"})
	must(t, "declare a queue", err)
	producer := n.franz()
	for range 4 {
		must(t, "produce", producer.ProduceSync(ctx, &kgo.Record{Topic: "jobs", Value: []byte("job")}).FirstErr())
	}
	var receipts []string
	n.Eventually("three jobs", func(ctx context.Context) error {
		messages, err := queue.Receive(ctx, "jobs", 3-len(receipts), time.Second)
		for _, m := range messages {
			receipts = append(receipts, m.Receipt)
		}
		if len(receipts) < 3 {
			return errors.Join(fmt.Errorf("got %d", len(receipts)), err)
		}
		return nil
	})
	_, err = queue.Acknowledge(ctx, "jobs", client.Outcomes{Accept: receipts[:1], Reject: receipts[1:2], Release: receipts[2:]})
	must(t, "acknowledge", err)
	check := func(n *nodes) {
		t.Helper()
		queue := n.client().Queue("left")
		n.Eventually("the queue's jobs", func(ctx context.Context) error {
			s, err := queue.Describe(ctx)
			if err == nil && (s.Accepted != 1 || s.Failed != 1 || s.DeadLetters != 1 || s.Backlog != 2) {
				err = fmt.Errorf("%+v and %d dead letters", s.QueueCounts, s.DeadLetters)
			}
			return err
		})
	}
	check(n)
	return check
}

// describeJobs returns the counts and the settings of the queue of leaveJobs. A stored queue keeps its
// isolation level, whatever later releases choose for new queues.
func (n *nodes) describeJobs() []string {
	n.t.Helper()
	var s client.QueueStatus
	queue := n.client().Queue("left")
	n.Eventually("the queue's status", func(ctx context.Context) (err error) {
		s, err = queue.Describe(ctx)
		return err
	})
	lines := []string{fmt.Sprintf("queue left on %v: %d accepted, %d failed, %d waiting, %d in %s", s.Topics, s.Accepted, s.Failed, s.Backlog, s.DeadLetters, s.DeadLetterTopic)}
	for _, setting := range s.Configs {
		if !setting.Default || setting.Name == "share.isolation.level" {
			lines = append(lines, "queue left has "+setting.Name+"="+setting.Value)
		}
	}
	return lines
}
