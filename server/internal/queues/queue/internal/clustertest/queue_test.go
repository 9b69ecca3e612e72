package clustertest

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
)

func TestLocksEnd(t *testing.T) {
	withQueue(t, 1, nil, func(f *fixture) {
		f.send("a", "b", "c")
		first := f.expect("a", "b", "c")
		time.Sleep(lockLength / 2)
		f.acknowledge(client.Outcomes{Accept: first[:1], Renew: first[1:2]})
		f.expect()
		time.Sleep(lockLength / 2)
		second := f.expect("c")
		stale, err := f.queue.Acknowledge(f.t.Context(), topic, client.Outcomes{Accept: first})
		if err != nil || len(stale) != 2 || stale[0] != first[0] || stale[1] != first[2] {
			t.Errorf("of %v, %v are stale: %v", first, stale, err)
		}
		f.acknowledge(client.Outcomes{Accept: second})
		if got := f.status().QueueCounts; got != (client.QueueCounts{Accepted: 3, Retried: 1}) {
			t.Errorf("%+v", got)
		}
	})
}

// A long poll on any node returns when the record is due, and not before.
func TestDelayedDelivery(t *testing.T) {
	withQueue(t, 3, []string{"share.delays.enable=true"}, func(f *fixture) {
		for _, address := range f.HTTPAddresses() {
			config := f.ClientConfig()
			config.HTTP = []string{address}
			f.queue = f.connect(config).Queue("q")
			due := time.Now().Add(4500 * time.Millisecond)
			f.check(f.producer.Produce(f.t.Context(), &client.Record{Topic: topic, Value: []byte("later"), Headers: []client.Header{client.DeliverAt(due)}}))
			f.send("now")
			f.acknowledge(client.Outcomes{Accept: f.expect("now")})
			messages, err := f.queue.Receive(f.t.Context(), topic, 10, 8*time.Second)
			if late := time.Since(due); err != nil || len(messages) != 1 || late < 0 || late > 100*time.Millisecond {
				f.t.Fatalf("%s: %d messages, %v late: %v", address, len(messages), late, err)
			}
			f.acknowledge(client.Outcomes{Accept: []string{messages[0].Receipt}})
		}
	})
}

func TestAgeCountsFromTheDueTime(t *testing.T) {
	withQueue(t, 1, []string{"share.delays.enable=true"}, func(f *fixture) {
		for _, delay := range []time.Duration{2 * time.Hour, time.Hour} {
			f.check(f.producer.Produce(f.t.Context(), &client.Record{Topic: topic, Headers: []client.Header{client.DeliverAt(time.Now().Add(delay))}}))
		}
		f.expect()
		if got := f.status(); got.Delayed != 2 || got.OldestAgeMs != 0 {
			t.Errorf("before the due time: %+v", got.QueueCounts)
		}
		time.Sleep(time.Hour)
		if got := f.status(); got.Delayed != 1 || got.OldestAgeMs/1000 != 7 {
			t.Errorf("seven seconds after it: %+v", got.QueueCounts)
		}
	})
}

func TestOrderPerKeySurvivesTheLeader(t *testing.T) {
	withQueue(t, 3, []string{"share.key.order.enable=true"}, func(f *fixture) {
		f.send("a1", "a2", "b1", "b2", "a3")
		first := f.expect("a1", "b1")
		f.acknowledge(client.Outcomes{Accept: first[1:]})
		f.Stop(f.leader())
		time.Sleep(5 * time.Second)
		f.expect("b2") // The lock of a1 has survived too.
		f.acknowledge(client.Outcomes{Reject: first[:1]})
		f.acknowledge(client.Outcomes{Accept: f.expect("a2")})
		f.expect("a3")
	})
}

// A leader that is cut off does not know yet that its successor has settled the record.
func TestDeposedLeaderDeliversNothing(t *testing.T) {
	withQueue(t, 3, nil, func(f *fixture) {
		f.expect()
		f.send("a")
		config, leader := f.ClientConfig(), f.leader()
		config.HTTP = []string{f.HTTP(leader)}
		f.Isolate(leader)
		ctx, cancel := context.WithTimeout(f.t.Context(), 10*time.Second)
		defer cancel()
		if messages, err := f.connect(config).Queue("q").Receive(ctx, topic, 1, 0); len(messages) > 0 || err == nil {
			t.Errorf("got %d messages without a majority: %v", len(messages), err)
		}
		f.Pipes.UnblockAll()
		f.AwaitReady()
		f.expect("a")
	})
}

func TestRetentionIsCounted(t *testing.T) {
	withQueue(t, 1, nil, func(f *fixture) {
		f.send("a")
		f.expect("a")
		f.send("b", "c")
		f.trim(2)
		if got := f.status(); got.Expired != 2 || got.Backlog != 1 || got.OldestAgeMs < 3000 {
			t.Errorf("%+v", got.QueueCounts)
		}
		f.expect("c")
	})
}

func TestResetAndDelete(t *testing.T) {
	withQueue(t, 1, nil, func(f *fixture) {
		f.send("a", "b")
		old := f.expect("a", "b")
		f.acknowledge(client.Outcomes{Accept: old[:1]})
		f.check(f.queue.Reset(f.t.Context(), topic, "earliest"))
		if stale, err := f.queue.Acknowledge(f.t.Context(), topic, client.Outcomes{Accept: old[1:]}); err != nil || len(stale) != 1 {
			t.Errorf("a receipt from before the reset: %v, %v", stale, err)
		}
		f.acknowledge(client.Outcomes{Accept: f.expect("a", "b")[:1]})
		f.check(f.queue.Delete(f.t.Context()))
		if _, err := f.queue.Receive(f.t.Context(), topic, 1, 0); !client.IsUnknownQueue(err) {
			t.Errorf("receive from a deleted queue: %v", err)
		}
		for _, pause := range []time.Duration{0, 3 * time.Second} { // The second time, the old state has been swept.
			time.Sleep(pause)
			_, err := f.queue.Declare(f.t.Context(), client.QueueConfig{Topics: []string{topic}})
			f.check(err)
			f.check(f.queue.Reset(f.t.Context(), topic, "earliest"))
			f.acknowledge(client.Outcomes{Accept: f.expect("a", "b")[:1]})
			f.check(f.queue.Delete(f.t.Context()))
		}
	})
}

func TestLargeMessagesComeInSeveralResponses(t *testing.T) {
	withQueue(t, 1, nil, func(f *fixture) {
		const count = 7
		for range count {
			f.send(strings.Repeat("x", 900<<10))
		}
		for got := 0; got < count; {
			messages, err := f.queue.Receive(f.t.Context(), topic, 100, 0)
			if got += len(messages); err != nil || len(messages) == 0 || len(messages) == count || messages[0].Deliveries != 1 {
				f.t.Fatalf("%d messages: %v", len(messages), err)
			}
		}
	})
}
