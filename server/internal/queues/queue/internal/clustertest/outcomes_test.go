package clustertest

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
)

func TestDeadLetterHasTheHandlersError(t *testing.T) {
	const overLimit = "the record reached its delivery limit: "
	want := map[string]string{
		"rejects": "a worker rejected the record: no such mailbox", "panics": overLimit + "the handler panicked: oops",
		"talks": overLimit + "x" + strings.Repeat("ä", 499), "waits": overLimit + "the handler timed out after 3s: context deadline exceeded",
		"hangs": overLimit + "the handler timed out after 3s, and ignores its context",
	}
	withQueue(t, 3, twoShortAttempts, func(f *fixture) {
		f.send("rejects", "panics", "talks", "waits", "hangs")
		defer f.work(client.WorkerConfig{HandlerTimeout: 3 * time.Second}, func(ctx context.Context, m *client.Message) error {
			switch string(m.Value) {
			case "rejects":
				return client.Reject(errors.New("no such mailbox"))
			case "panics":
				panic("oops")
			case "talks":
				return errors.New("x" + strings.Repeat("ä", 5000))
			case "hangs":
				ctx = f.t.Context()
			}
			<-ctx.Done()
			return ctx.Err()
		})()
		time.Sleep(8 * time.Second)
		for _, letter := range f.letters() {
			i := slices.IndexFunc(letter.Headers, func(h client.Header) bool { return h.Name == "__dlq.errors.message" })
			if got, _, _ := strings.Cut(string(letter.Headers[i].Value), "\n"); got != want[string(letter.Value)] {
				t.Errorf("the letter of %s says %q", letter.Value, got)
			}
			delete(want, string(letter.Value))
		}
		if len(want) > 0 {
			t.Errorf("no letters for %.40q", want)
		}
	})
}

func TestHandlerNamesWhenToRetry(t *testing.T) {
	withQueue(t, 1, []string{"share.retry.backoff.ms=1000", noHold}, func(f *fixture) {
		f.send("a")
		// The topic does not keep the record for the last delay, so the back-off applies.
		results := []error{client.RetryAfter(7*time.Second, nil), client.RetryAfter(0, nil), client.RetryAfter(3*time.Second, client.ErrReturn), client.RetryAfter(1000*time.Hour, nil), nil}
		begin, attempts := time.Now(), make(chan [2]int, len(results))
		defer f.work(client.WorkerConfig{}, func(_ context.Context, m *client.Message) error {
			attempts <- [2]int{int(time.Since(begin).Seconds()), m.Deliveries}
			return results[len(attempts)-1]
		})()
		if time.Sleep(20 * time.Second); len(attempts) != len(results) {
			f.t.Fatalf("%d attempts", len(attempts))
		}
		for _, want := range [][2]int{{0, 1}, {7, 2}, {7, 3}, {10, 3}, {14, 4}} {
			if got := <-attempts; got != want {
				t.Errorf("second and delivery: got %v, want %v", got, want)
			}
		}
	})
}

func TestMessagesOfTransactionsAreMarked(t *testing.T) {
	withQueue(t, 1, []string{"share.isolation.level=read_uncommitted"}, func(f *fixture) {
		options, err := f.ClientConfig().KafkaOptions()
		f.check(err)
		kafka, err := kgo.NewClient(append(options, kgo.TransactionalID("t"))...)
		f.check(err)
		defer kafka.Close()
		f.send("plain")
		for _, state := range []string{"aborted", "committed", "open"} {
			f.check(kafka.BeginTransaction())
			f.check(kafka.ProduceSync(f.t.Context(), &kgo.Record{Topic: topic}).FirstErr())
			if state != "open" {
				f.check(kafka.EndTransaction(f.t.Context(), state == "committed"))
			}
		}
		messages, err := f.queue.Receive(f.t.Context(), topic, 10, 0)
		var got []string
		for i := range messages {
			got = append(got, messages[i].Transaction)
		}
		if !slices.Equal(got, []string{"", "aborted", "committed", "open"}) {
			t.Errorf("got %q: %v", got, err)
		}
	})
}

func TestRetryTimeCountsTheRecordsAge(t *testing.T) {
	withQueue(t, 1, []string{noHold}, func(f *fixture) {
		for _, age := range []time.Duration{day, 4 * day, 6 * day} {
			f.check(f.producer.Produce(f.t.Context(), &client.Record{Topic: topic, Value: []byte("a"), Time: time.Now().Add(-age)}))
			held := f.expect("a")
			o := client.Outcomes{Release: held, RetryAfter: map[string]time.Duration{held[0]: 7*day - age + time.Hour}}
			if _, err := f.queue.Acknowledge(f.t.Context(), topic, o); err == nil || !strings.Contains(err.Error(), "would expire") {
				f.t.Fatalf("at the age of %v: %v", age, err)
			}
			o.RetryAfter[held[0]] -= 2 * time.Hour
			f.acknowledge(o)
		}
	})
}

func TestReturnWithRefusedRetryTimeUsesNoAttempt(t *testing.T) {
	withQueue(t, 1, []string{noHold}, func(f *fixture) {
		f.send("a", "b")
		var calls atomic.Int32
		stop := f.work(client.WorkerConfig{}, func(_ context.Context, m *client.Message) error {
			if calls.Add(1) > 20 || m.Deliveries != 1 {
				return client.Reject(nil)
			}
			return client.RetryAfter(1000*time.Hour, client.ErrReturn)
		})
		time.Sleep(lockLength - 5*time.Second)
		got := calls.Load() // The last receive of a stopping worker may get the messages once more.
		if stop(); got != 6 {
			t.Errorf("%d calls, want three for each message", got)
		}
		f.expect("a", "b")
	})
}
