package clustertest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
)

func (f *fixture) peek(name, want string) {
	f.t.Helper()
	messages, err := f.queue.Peek(f.t.Context(), name, 0, 0, 100)
	var got []string
	for i := range messages {
		got = append(got, fmt.Sprintf("%s:%s", messages[i].Value, messages[i].State))
	}
	if err != nil || strings.Join(got, " ") != want {
		f.t.Fatalf("got %v, want %s: %v", got, want, err)
	}
}

func TestCancelWaitingJobs(t *testing.T) {
	withQueue(t, 3, []string{"share.delays.enable=true", "share.key.order.enable=true"}, func(f *fixture) {
		cancel := func(offset int64) error { return f.queue.Cancel(f.t.Context(), topic, 0, offset) }
		tomorrow := client.DeliverAt(time.Now().Add(day))
		f.check(f.producer.Produce(f.t.Context(), &client.Record{Topic: topic, Key: []byte("a"), Value: []byte("a1"), Headers: []client.Header{tomorrow}}))
		f.peek(topic, "a1:delayed")
		f.send("a2", "b")
		held := f.expect("b")
		f.send("c", "d", "e")
		f.check(cancel(4))
		f.peek(topic, "a1:delayed a2:blocked b:in-flight c:ready e:ready")
		if err := cancel(2); !client.IsInFlight(err) {
			t.Errorf("in flight: %v", err)
		}
		f.acknowledge(client.Outcomes{Accept: held})
		f.check(cancel(0))
		f.Stop(f.leader())
		if got := f.status().QueueCounts; got.Cancelled != 2 || got.Backlog != 3 {
			t.Errorf("%+v", got)
		}
		for _, offset := range []int64{0, 2, 4, 6} {
			if err := cancel(offset); !client.IsNotWaiting(err) {
				t.Errorf("offset %d: %v", offset, err)
			}
		}
		f.expect("a2", "c", "e")
	})
}

func TestRedriveOneLetter(t *testing.T) {
	withQueue(t, 1, nil, func(f *fixture) {
		f.send("a", "b", "c", "d")
		f.acknowledge(client.Outcomes{Reject: f.expect("a", "b", "c", "d")})
		f.status()
		f.peek(deadTopic, "a:dead b:dead c:dead d:dead")
		f.check(f.queue.Cancel(f.t.Context(), deadTopic, 0, 3))
		f.trim(1) // The first record has to come back as a copy.
		for offset, value := range map[int64]string{0: "a", 2: "c"} {
			if got, err := f.queue.RedriveOne(f.t.Context(), 0, offset); err != nil || got != (client.Redriven{Returned: 1}) {
				f.t.Fatalf("%+v, %v", got, err)
			}
			f.acknowledge(client.Outcomes{Accept: f.expect(value)})
			if _, err := f.queue.RedriveOne(f.t.Context(), 0, offset); !client.IsNotWaiting(err) {
				t.Errorf("the second time: %v", err)
			}
		}
		f.peek(deadTopic, "b:dead")
		f.redrive(client.Redriven{Returned: 1})
		f.expect("b")
	})
}

func TestListedLettersHaveTheErrorsThatFit(t *testing.T) {
	withQueue(t, 1, nil, func(f *fixture) {
		f.alter(deadTopic, "max.message.bytes=600")
		f.send("a", "b")
		got := f.expect("a", "b")
		f.acknowledge(client.Outcomes{Reject: got, Errors: map[string]string{got[0]: strings.Repeat("long", 200), got[1]: "no paper"}})
		f.status()
		letters, err := f.queue.Peek(f.t.Context(), deadTopic, 0, 0, 10)
		if err != nil || len(letters) != 2 || !strings.HasSuffix(letters[1].Error, ": no paper") {
			t.Errorf("%+v, %v", letters, err)
		}
	})
}

func TestCancelDyingJobs(t *testing.T) {
	withQueue(t, 1, []string{"share.key.order.enable=true"}, func(f *fixture) {
		isNamed := func() bool {
			_, health := f.GetFrom(1, "/v1/cluster/health")
			return strings.Contains(health, `cannot store the dead letters of queue \"q\"`)
		}
		_, err := f.admin.DeleteTopic(f.t.Context(), deadTopic)
		f.check(err)
		f.send("a1", "b", "a2")
		f.acknowledge(client.Outcomes{Reject: f.expect("a1", "b")})
		f.status()
		f.peek(topic, "a1:dying b:dying a2:blocked")
		if !isNamed() {
			t.Error("the health does not name the queue")
		}
		f.check(f.queue.Cancel(f.t.Context(), topic, 0, 0))
		f.acknowledge(client.Outcomes{Accept: f.expect("a2")})
		f.check(f.queue.Cancel(f.t.Context(), topic, 0, 1))
		if got := f.status().QueueCounts; got != (client.QueueCounts{Accepted: 1, Failed: 2}) || isNamed() {
			t.Errorf("%+v, or the health still names the queue", got)
		}
	})
}
