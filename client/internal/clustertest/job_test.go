package clustertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
)

func TestWorkerBacksOffAndKeepsFailedJobs(t *testing.T) {
	for want, config := range map[string]client.WorkerConfig{
		"15s, 1 in dlq.q":    {},
		"11s, 1 in dlq.mine": {Backoff: 2 * time.Second, MaxBackoff: 3 * time.Second, DeadLetters: "dlq.mine"},
		"0s, 0 in ":          {Backoff: client.NoBackoff, DeadLetters: client.NoDeadLetters},
	} {
		withJobs(t, 1, func(w *workshop) {
			var attempts [5]time.Time
			w.work(20*time.Second, config, client.QueueCounts{Retried: 4, Failed: 1}, func(_ context.Context, m *client.Message) error {
				attempts[m.Deliveries-1] = time.Now()
				return errors.New("the database is down")
			})
			status := must(w.queue.Describe(w.t.Context()))
			if got := fmt.Sprintf("%v, %d in %s", attempts[4].Sub(attempts[0]).Round(time.Second), status.DeadLetters, status.DeadLetterTopic); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

func TestJobHasItsDelayHeadersAndID(t *testing.T) {
	withJobs(t, 0, func(w *workshop) {
		ctx, sent := w.t.Context(), time.Now()
		job := client.Job{Topic: "jobs", Delay: 5 * time.Second, Headers: []client.Header{{Name: "tenant", Value: []byte("a")}}}
		job.ID = must(w.producer.Send(ctx, job))
		must(w.producer.Send(ctx, job))
		for _, wrong := range []client.Job{
			{Topic: "jobs", Delay: -1},
			{Topic: "jobs", Delay: 1, Headers: []client.Header{client.DeliverAt(sent)}},
			{Topic: "jobs", Headers: []client.Header{{Name: "ce_id", Value: []byte("parent")}}},
			{Topic: "jobs", ID: "a", Headers: []client.Header{{Name: "ce_id", Value: []byte("b")}}},
		} {
			if _, err := w.producer.Send(ctx, wrong); err == nil {
				t.Errorf("%+v was sent", wrong)
			}
		}
		w.work(10*time.Second, client.WorkerConfig{}, client.QueueCounts{Accepted: 2}, func(_ context.Context, m *client.Message) error {
			if tenant, _ := m.Header("tenant"); m.ID() != job.ID || string(tenant) != "a" || time.Since(sent) < job.Delay {
				t.Errorf("got %+v after %v", m, time.Since(sent))
			}
			return nil
		})
	})
}

func TestWorkerWarnsOnce(t *testing.T) {
	var logged bytes.Buffer
	withJobs(t, 0, func(w *workshop) {
		ctx, config := w.t.Context(), w.cluster.ClientConfig()
		config.Logger = slog.New(slog.NewTextHandler(&logged, nil))
		c := must(client.New(config))
		defer c.Close()
		accept := func(context.Context, *client.Message) error { return nil }
		w.queue = c.Queue("q")
		// The back-off outlasts the retention, which matters only without the hold.
		must(w.queue.Declare(ctx, client.QueueConfig{Topics: []string{"jobs"}, Configs: map[string]string{"share.delivery.count.limit": "10000"}}))
		w.work(time.Second, client.WorkerConfig{NoRetentionHold: true}, client.QueueCounts{}, accept)
		must(w.queue.Declare(ctx, client.QueueConfig{Unset: []string{"share.delays.enable", "share.delivery.count.limit"}}))
		for range 2 {
			must(w.producer.Send(ctx, client.Job{Topic: "jobs", Delay: time.Hour}))
		}
		w.work(time.Second, client.WorkerConfig{}, client.QueueCounts{Accepted: 2}, accept)
	})
	for _, warning := range []string{"removes a failing job", "delayed jobs at once"} {
		if strings.Count(logged.String(), warning) != 1 {
			t.Errorf("want %q once in\n%s", warning, &logged)
		}
	}
}
