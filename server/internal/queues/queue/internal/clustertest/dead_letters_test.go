package clustertest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/client"
)

func (f *fixture) redrive(want client.Redriven) {
	f.t.Helper()
	time.Sleep(3 * time.Second)
	if got, err := f.queue.Redrive(f.t.Context(), 100); err != nil || got != want {
		f.t.Fatalf("got %+v, want %+v: %v", got, want, err)
	}
}

func TestDeadLettersAndRedrive(t *testing.T) {
	withQueue(t, 1, []string{"share.delivery.count.limit=2"}, func(f *fixture) {
		f.send("a", "b")
		first := f.expect("a", "b")
		f.acknowledge(client.Outcomes{Reject: first[:1], Release: first[1:]})
		f.acknowledge(client.Outcomes{Release: f.expect("b")})
		var got string
		for _, letter := range f.letters() {
			for _, h := range letter.Headers {
				got += fmt.Sprintf("%s=%s ", strings.TrimPrefix(h.Name, "__dlq.errors."), h.Value)
			}
			got += string(letter.Value) + "\n"
		}
		if got != "topic=jobs partition=0 offset=0 group=q delivery.count=1 message=a worker rejected the record a\n"+
			"topic=jobs partition=0 offset=1 group=q delivery.count=2 message=the record reached its delivery limit b\n" {
			t.Errorf("the letters are\n%s", got)
		}
		if status := f.status(); status.DeadLetters != 2 || status.Failed != 2 || status.Backlog != 0 {
			t.Errorf("%+v", status)
		}

		f.trim(1) // The first record has to come back as a copy.
		f.redrive(client.Redriven{Returned: 2})
		f.acknowledge(client.Outcomes{Release: f.expect("b", "a")})
		f.acknowledge(client.Outcomes{Accept: append(f.expect("b"), f.expect("a")...)}) // Last attempts come singly.
		f.redrive(client.Redriven{})
		if end, err := f.client.EndOffsets(f.t.Context(), topic); err != nil || end[topic][0] != 3 || f.status().DeadLetters != 0 {
			t.Errorf("the topic ends at %v: %v", end, err)
		}
	})
}

func TestRecordsWaitForAMissingDeadLetterTopic(t *testing.T) {
	withQueue(t, 3, nil, func(f *fixture) {
		f.send("a", "b")
		_, err := f.admin.DeleteTopic(f.t.Context(), deadTopic)
		f.check(err)
		f.acknowledge(client.Outcomes{Reject: f.expect("a", "b")})
		if status := f.status(); status.Dying != 2 || !strings.Contains(status.Problem, "dlq.jobs does not exist") {
			t.Errorf("%+v", status.QueueCounts)
		}
		f.Stop(f.leader()) // No request makes the next leader look at the queue.
		time.Sleep(5 * time.Second)
		f.StartAll()
		f.check(f.client.CreateTopics(f.t.Context(), client.Topic{Name: deadTopic, Partitions: 1, Configs: map[string]string{"errors.deadletterqueue.group.enable": "true"}}))
		if letters, status := f.letters(), f.status(); len(letters) != 2 || status.Backlog != 0 || status.Problem != "" {
			t.Errorf("%d letters; %+v", len(letters), status.QueueCounts)
		}
	})
}

func TestRecordTooLargeForTheDeadLetterTopic(t *testing.T) {
	withQueue(t, 1, nil, func(f *fixture) {
		small := client.Topic{Name: deadTopic, Partitions: 1, Configs: map[string]string{"errors.deadletterqueue.group.enable": "true", "max.message.bytes": "2000"}}
		_, err := f.admin.DeleteTopic(f.t.Context(), deadTopic)
		f.check(err)
		f.check(f.client.CreateTopics(f.t.Context(), small))
		values := []string{strings.Repeat("a", 1000), strings.Repeat("b", 5000), strings.Repeat("c", 1000)}
		f.send(values...)
		f.acknowledge(client.Outcomes{Reject: f.expect(values...)})
		if letters := f.letters(); len(letters) != 3 || len(letters[0].Value) != 1000 || letters[1].Value != nil || len(letters[2].Value) != 1000 {
			f.t.Fatalf("%d letters, or wrong copies", len(letters))
		}
		f.redrive(client.Redriven{Returned: 3})
		f.expect(values...)
	})
}

func TestRedriveOfWhatIsGone(t *testing.T) {
	withQueue(t, 1, []string{"errors.deadletterqueue.copy.record.enable=false"}, func(f *fixture) {
		f.send("a")
		f.acknowledge(client.Outcomes{Reject: f.expect("a")})
		time.Sleep(time.Second) // The letter is written after the rejection is confirmed.
		f.check(f.producer.Produce(f.t.Context(), &client.Record{Topic: deadTopic, Value: []byte("no letter")}))
		f.trim(1)
		f.redrive(client.Redriven{Lost: 1, Skipped: 1})
		f.expect()
	})
}

// A queue with delays makes the dead-letter topic reject the copy of one record.
func TestInvalidCopyBlocksNoLetters(t *testing.T) {
	withQueue(t, 1, nil, func(f *fixture) {
		_, err := f.client.Queue("other").Declare(f.t.Context(), client.QueueConfig{Topics: []string{deadTopic}, Configs: map[string]string{"share.delays.enable": "true"}})
		f.check(err)
		f.send("a", "b")
		f.check(f.producer.Produce(f.t.Context(), &client.Record{Topic: topic, Value: []byte("c"), Headers: []client.Header{{Name: "deliver-at", Value: []byte("tomorrow")}}}))
		f.send("d", "e")
		f.acknowledge(client.Outcomes{Reject: f.expect("a", "b", "c", "d", "e")})
		var copies []string
		for _, letter := range f.letters() {
			copies = append(copies, string(letter.Value))
		}
		if got := strings.Join(copies, ","); got != "a,b,,d,e" {
			t.Errorf("the copies are %s", got)
		}
	})
}

func TestRejectedCopyBlocksNoRedrive(t *testing.T) {
	withQueue(t, 1, nil, func(f *fixture) {
		large := strings.Repeat("a", 5000)
		f.send(large, "b")
		f.acknowledge(client.Outcomes{Reject: f.expect(large, "b")})
		f.letters()
		f.trim(2)
		_, err := f.admin.AlterTopicConfigs(f.t.Context(), []kadm.AlterConfig{{Name: "max.message.bytes", Value: new("2000")}}, topic)
		f.check(err)
		if got, err := f.queue.Redrive(f.t.Context(), 100); err != nil || got.Returned != 1 || got.Postponed != 1 || !strings.Contains(got.Problem, "max.message.bytes") {
			t.Errorf("%+v, %v", got, err)
		}
		f.expect("b")
		f.alter(topic, "max.message.bytes=9000")
		f.redrive(client.Redriven{Returned: 1})
		f.expect(large)
	})
}

func TestLetterStaysIfItsCopyCannotReturn(t *testing.T) {
	withQueue(t, 1, nil, func(f *fixture) {
		f.send("a")
		f.acknowledge(client.Outcomes{Reject: f.expect("a")})
		time.Sleep(time.Second) // The letter is written after the rejection is confirmed.
		f.trim(1)
		f.alter(topic, "cleanup.policy=compact")
		if got, err := f.queue.Redrive(f.t.Context(), 10); got.Postponed != 1 || !strings.Contains(got.Problem, "compacted") {
			f.t.Fatalf("got %+v, want a postponed letter: %v", got, err)
		}
		f.alter(topic, "cleanup.policy=delete")
		f.redrive(client.Redriven{Returned: 1})
	})
}
