package clustertest

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/tests/testcluster"
)

// A workshop is a queue with jobs, which have the values 0, 1 and so on.
type workshop struct {
	t        *testing.T
	cluster  *testcluster.Virtual
	queue    *client.Queue
	producer *client.Producer
}

func withJobs(t *testing.T, jobs int, test func(*workshop)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		cluster := testcluster.NewVirtual(t, 1)
		c := must(client.New(cluster.ClientConfig()))
		defer c.Close()
		producer := must(c.Producer(client.ProducerConfig{}))
		defer producer.Close()
		err := c.CreateTopics(t.Context(), client.Topic{Name: "jobs", Partitions: 2})
		for i := range jobs {
			err = errors.Join(err, producer.Produce(t.Context(), &client.Record{Topic: "jobs", Value: fmt.Append(nil, i)}))
		}
		if err != nil {
			t.Fatal(err)
		}
		test(&workshop{t, cluster, c.Queue("q"), producer})
	})
}

// work runs a worker for some time, and compares the queue's counts after it has returned.
func (w *workshop) work(d time.Duration, config client.WorkerConfig, want client.QueueCounts, handler client.Handler) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), d)
	defer cancel()
	config.Topic = "jobs"
	if err := w.queue.Work(ctx, config, handler); err != nil {
		w.t.Fatal(err)
	}
	got := must(w.queue.Describe(w.t.Context())).QueueCounts
	if got.OldestAgeMs = 0; got != want {
		w.t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestWorkerOutcomes(t *testing.T) {
	withJobs(t, 4, func(w *workshop) {
		w.work(5*time.Second, client.WorkerConfig{Backoff: client.NoBackoff}, client.QueueCounts{Accepted: 2, Retried: 5, Failed: 2}, func(_ context.Context, m *client.Message) error {
			switch value := string(m.Value); {
			case value == "0":
				return fmt.Errorf("wrapped: %w", client.Reject(nil))
			case value == "1":
				return errors.New("always")
			case value == "2" && m.Deliveries == 1:
				panic("once")
			}
			return nil
		})
	})
}

// The handlers take four times as long as a lock, and the shutdown begins during the second round.
func TestWorkerLimitsRenewsAndDrains(t *testing.T) {
	withJobs(t, 10, func(w *workshop) {
		var running atomic.Int32
		config := client.WorkerConfig{Concurrency: 3, DrainTimeout: time.Hour}
		w.work(3*time.Minute, config, client.QueueCounts{Accepted: 6, Backlog: 4}, func(ctx context.Context, _ *client.Message) error {
			if running.Add(1) > 3 {
				t.Error("too many handlers")
			}
			defer running.Add(-1)
			time.Sleep(2 * time.Minute)
			return ctx.Err()
		})
	})
}

func TestWorkerEndsHandlersAfterTheDrainTimeout(t *testing.T) {
	withJobs(t, 1, func(w *workshop) {
		w.work(time.Second, client.WorkerConfig{DrainTimeout: time.Minute}, client.QueueCounts{Backlog: 1}, func(ctx context.Context, _ *client.Message) error {
			<-ctx.Done()
			return ctx.Err()
		})
	})
}

func TestWorkerLearnsOfALostLock(t *testing.T) {
	withJobs(t, 1, func(w *workshop) {
		w.work(time.Minute, client.WorkerConfig{}, client.QueueCounts{}, func(ctx context.Context, _ *client.Message) error {
			err := w.queue.Reset(ctx, "jobs", "latest")
			if <-ctx.Done(); err != nil || !errors.Is(context.Cause(ctx), client.ErrLockLost) {
				t.Errorf("the handler ended with %v: %v", context.Cause(ctx), err)
			}
			return nil
		})
	})
}

func TestWorkerReturnsARejection(t *testing.T) {
	withJobs(t, 0, func(w *workshop) {
		err := w.queue.Work(w.t.Context(), client.WorkerConfig{Topic: "missing"}, func(context.Context, *client.Message) error { return nil })
		if rejection, ok := errors.AsType[*client.StatusError](err); !ok || rejection.Kind != "unknown-topic" {
			t.Errorf("got %v", err)
		}
	})
}

func TestWorkerEndsAHandlerThatItCannotRenew(t *testing.T) {
	withJobs(t, 1, func(w *workshop) {
		ctx, cancel := context.WithCancel(w.t.Context())
		defer cancel()
		err := w.queue.Work(ctx, client.WorkerConfig{Topic: "jobs"}, func(ctx context.Context, m *client.Message) error {
			defer cancel()
			time.Sleep(time.Minute)
			w.cluster.Stop(1)
			begin := time.Now()
			if <-ctx.Done(); !errors.Is(context.Cause(ctx), client.ErrLockLost) || time.Since(begin) > m.Lock {
				t.Errorf("the handler ended after %v with %v", time.Since(begin), context.Cause(ctx))
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})
}

// Each job's lock is lost once, as when one of them crashes the worker.
func TestWorkerRunsLastAttemptsAlone(t *testing.T) {
	withJobs(t, 4, func(w *workshop) {
		must(w.queue.Declare(w.t.Context(), client.QueueConfig{Topics: []string{"jobs"}, Configs: map[string]string{"share.delivery.count.limit": "2"}}))
		time.Sleep(must(w.queue.Receive(w.t.Context(), "jobs", 10, 0))[0].Lock)
		w.work(time.Hour/10, client.WorkerConfig{}, client.QueueCounts{Accepted: 4, Retried: 4}, func(ctx context.Context, m *client.Message) error {
			time.Sleep(time.Minute)
			if status, err := w.queue.Describe(ctx); err != nil || status.InFlight != 1 || !m.Alone {
				t.Errorf("job %s runs with %d in flight: %v", m.Value, status.InFlight, err)
			}
			return nil
		})
	})
}

func TestWorkerFollowsAShorterLock(t *testing.T) {
	withJobs(t, 1, func(w *workshop) {
		w.work(time.Minute, client.WorkerConfig{}, client.QueueCounts{Accepted: 1}, func(ctx context.Context, _ *client.Message) error {
			must(w.queue.Declare(ctx, client.QueueConfig{Configs: map[string]string{"share.record.lock.duration.ms": "2000"}}))
			time.Sleep(45 * time.Second)
			return ctx.Err()
		})
	})
}
