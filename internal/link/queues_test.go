package link

import (
	"maps"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
)

// A worker uses the queue "workers" on the topic "jobs" over HTTP.
type worker struct {
	*client.Queue
	t *testing.T
}

func (s *side) worker(configs map[string]string) worker {
	c, err := client.New(s.nodes.ClientConfig())
	check(s.t, err)
	s.t.Cleanup(c.Close)
	w := worker{c.Queue("workers"), s.t}
	_, err = w.Declare(s.t.Context(), client.QueueConfig{Topics: []string{"jobs"}, Configs: configs})
	check(s.t, err)
	return w
}

// work wants to receive exactly the jobs with some keys. It rejects the job x, and accepts the others.
func (w worker) work(want string) {
	w.t.Helper()
	messages, err := w.Receive(w.t.Context(), "jobs", 100, time.Second)
	check(w.t, err)
	got, outcomes := "", client.Outcomes{}
	for i := range messages {
		if got += string(messages[i].Key); string(messages[i].Key) == "x" {
			outcomes.Reject = append(outcomes.Reject, messages[i].Receipt)
		} else {
			outcomes.Accept = append(outcomes.Accept, messages[i].Receipt)
		}
	}
	if got != want {
		w.t.Fatalf("the worker got the jobs %q, want %q", got, want)
	}
	if got != "" {
		_, err = w.Acknowledge(w.t.Context(), "jobs", outcomes)
		check(w.t, err)
	}
	settle()
}

func (w worker) wantRedriven(want int) {
	w.t.Helper()
	if result, err := w.Redrive(w.t.Context(), 100); err != nil || result.Returned != want || result.Lost > 0 {
		w.t.Fatalf("the redrive has the result %+v, want %d returned: %v", result, want, err)
	}
}

func (s *side) writeDelayed(key string, delay time.Duration) {
	due := kgo.RecordHeader{Key: "deliver-at", Value: strconv.AppendInt(nil, time.Now().Add(delay).UnixMilli(), 10)}
	check(s.t, s.kafka.ProduceSync(s.t.Context(), &kgo.Record{Topic: "jobs", Key: []byte(key), Headers: []kgo.RecordHeader{due}}).FirstErr())
}

func (s *side) queueConfigs() map[string]string {
	configs := map[string]string{}
	status, err := s.worker(nil).Describe(s.t.Context())
	check(s.t, err)
	for _, c := range status.Configs {
		configs[c.Name] = c.Value
	}
	return configs
}

func TestQueueMovesBetweenStelas(t *testing.T) {
	testMove(t, func(m *move) {
		m.config.Topics = NewFilter([]string{"jobs"}, nil)
		m.from.create("jobs")
		old := m.from.worker(nil)
		m.from.writeDelayed("d", 2*time.Minute)
		m.from.write("jobs", "ab")
		old.work("ab")
		stop := m.run()
		m.from.worker(map[string]string{"share.delivery.count.limit": "7"})
		m.from.write("jobs", "c")
		old.work("c")
		m.from.write("jobs", "xef")
		check(m.T, old.Cancel(m.Context(), "jobs", 0, 6))
		settle()
		m.wantStatus("workers", GroupEqual, "")
		if got, want := m.to.queueConfigs(), m.from.queueConfigs(); !maps.Equal(got, want) {
			m.Errorf("the configs are %v, want %v", got, want)
		}

		// The workers move first. The delayed job holds the offset, and a new link must not undo their work.
		moved := m.to.worker(nil)
		moved.work("xe")
		m.wantStatus("workers", GroupAhead, "")
		stop()
		check(m.T, m.promote("jobs"))
		moved.work("")
		time.Sleep(2 * time.Minute)
		moved.work("d")
		moved.wantRedriven(1)
	})
}

func TestLinkedQueueKeepsItsRedrives(t *testing.T) {
	testMove(t, func(m *move) {
		m.from.create("jobs")
		old := m.from.worker(map[string]string{"errors.deadletterqueue.copy.record.enable": "false"})
		m.from.write("jobs", "x")
		old.work("x")
		old.wantRedriven(1)
		old.work("x")
		m.runBriefly()
		check(m.T, m.promote())
		m.wantStatus("workers", GroupEqual, "")
		moved := m.to.worker(nil)
		moved.work("")
		if status, err := moved.Describe(m.Context()); err != nil || status.DeadLetters != 1 {
			m.Errorf("%d letters wait: %v", status.DeadLetters, err)
		}
		moved.wantRedriven(1)
		moved.work("x")
	})
}
