package clustertest

import (
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
)

const (
	withDelays = "share.delays.enable=true"
	day        = 24 * time.Hour // The topic keeps records for seven.
)

func (f *fixture) sendDelayed(value string, delay time.Duration) error {
	job := client.Job{Topic: topic, Key: []byte(value[:1]), Value: []byte(value), Delay: delay}
	_, err := f.producer.Send(f.t.Context(), job)
	return err
}

func TestNewDelaysEndWithinTheRetention(t *testing.T) {
	withQueue(t, 1, []string{withDelays}, func(f *fixture) {
		for delay, valid := range map[time.Duration]bool{300 * day: false, 7*day + time.Minute: false, 7 * day: true} {
			err := f.sendDelayed("a", delay)
			if (err == nil) != valid || !valid && !strings.Contains(err.Error(), "separate topic") {
				t.Errorf("a delay of %v: %v", delay, err)
			}
		}
		// The hold keeps an old record until it is due, and that costs the later ones nothing.
		old := &client.Record{Topic: topic, Time: time.Now().Add(-30 * day)}
		old.Headers = []client.Header{client.DeliverAt(time.Now().Add(day))}
		f.check(f.producer.Produce(f.t.Context(), old))

		f.send("b")
		held := f.expect("b")
		retry := map[string]time.Duration{held[0]: 300 * day}
		for _, o := range []client.Outcomes{{Release: held, RetryAfter: retry}, {Return: held, RetryAfter: retry}} {
			_, err := f.queue.Acknowledge(f.t.Context(), topic, o)
			if err == nil || !strings.Contains(err.Error(), "separate topic") {
				t.Errorf("a late retry: %v", err)
			}
		}
	})
}

func TestRedriveReturnsAJobWithALongDelay(t *testing.T) {
	withQueue(t, 3, nil, func(f *fixture) {
		f.check(f.sendDelayed("a", 300*day))
		f.acknowledge(client.Outcomes{Reject: f.expect("a")})
		f.letters()
		f.trim(1)
		config := client.QueueConfig{Configs: map[string]string{"share.delays.enable": "true"}}
		_, err := f.queue.Declare(f.t.Context(), config)
		f.check(err)
		f.status()
		f.redrive(client.Redriven{Returned: 1})
		f.peek(topic, "a:delayed")
	})
}

func TestOrderedQueueCountsAllDelayedJobs(t *testing.T) {
	withQueue(t, 1, []string{withDelays, "share.key.order.enable=true"}, func(f *fixture) {
		for _, delay := range []time.Duration{time.Hour, time.Minute, 2 * time.Hour} {
			f.check(f.sendDelayed("a", delay))
		}
		for _, when := range []string{"before", "after"} {
			if got := f.status(); got.Delayed != 3 || got.Backlog != 3 || got.OldestAgeMs != 0 {
				t.Errorf("%s a worker's request: %+v", when, got.QueueCounts)
			}
			f.expect()
		}
		time.Sleep(time.Minute)
		if got := f.status(); got.Delayed != 2 || got.OldestAgeMs == 0 {
			t.Errorf("with a due job that waits for its key: %+v", got.QueueCounts)
		}
	})
}
