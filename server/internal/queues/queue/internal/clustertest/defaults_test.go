package clustertest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
)

func (f *fixture) health(node int) string {
	_, report := f.GetFrom(node, "/v1/cluster/health")
	return report
}

func TestHealthNamesAQueueThatKeepsOldRecords(t *testing.T) {
	for i, configs := range [][]string{{"retention.ms=1000"}, {"retention.bytes=1"}, {"cleanup.policy=compact", "max.compaction.lag.ms=1000"}} {
		t.Run(configs[0], func(t *testing.T) {
			nodes := []int{3, 1, 1}[i]
			withQueue(t, nodes, nil, func(f *fixture) {
				asked := f.leader()%nodes + 1
				f.send("a1")
				f.send("a2")
				time.Sleep(2 * time.Minute)
				if report := f.health(asked); !strings.Contains(report, `"status":"healthy"`) {
					t.Errorf("with a backlog within the retention: %s", report)
				}
				f.alter(topic, configs...)
				time.Sleep(2 * time.Minute)
				if report := f.health(asked); !strings.Contains(report, `for queue \"q\" in topic jobs`) {
					t.Errorf("without workers: %s", report)
				}
				f.acknowledge(client.Outcomes{Accept: f.expect("a1", "a2")})
				time.Sleep(2 * time.Minute)
				if report := f.health(asked); !strings.Contains(report, `"status":"healthy"`) {
					t.Errorf("after the work: %s", report)
				}
			})
		})
	}
}

func TestNewQueueRunsOnlyCommittedJobs(t *testing.T) {
	withQueue(t, 1, nil, func(f *fixture) {
		options, err := f.ClientConfig().KafkaOptions()
		f.check(err)
		producer, err := kgo.NewClient(append(options, kgo.TransactionalID("payroll"))...)
		f.check(err)
		defer producer.Close()
		for _, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
			f.check(producer.BeginTransaction())
			f.check(producer.ProduceSync(f.t.Context(), &kgo.Record{Topic: topic, Value: fmt.Append(nil, end)}).FirstErr())
			f.expect() // The transaction is open.
			f.check(producer.EndTransaction(f.t.Context(), end))
			if end == kgo.TryCommit {
				f.acknowledge(client.Outcomes{Accept: f.expect("true")})
			}
		}
		f.expect()

		// No acknowledgement follows the aborted job, and yet the queue lets go of it.
		f.alter(topic, "retention.ms=1000")
		time.Sleep(cleaningTime)
		starts, err := f.admin.ListStartOffsets(f.t.Context(), topic)
		if start := starts[topic][0].Offset; err != nil || start != 4 {
			t.Errorf("the topic begins at %d: %v", start, err)
		}
	})
}

func TestDelayedJobsAreCountedWithoutWorkers(t *testing.T) {
	withQueue(t, 3, []string{"share.delays.enable=true"}, func(f *fixture) {
		send := func(size int, delay time.Duration) {
			_, err := f.producer.Send(f.t.Context(), client.Job{Topic: topic, Value: make([]byte, size), Delay: delay})
			f.check(err)
		}
		expect := func(delayed int64, incomplete bool) {
			t.Helper()
			if got := f.status().QueueCounts; got.Delayed != delayed || got.DelayedIncomplete != incomplete {
				t.Errorf("got %+v, want %d delayed, incomplete: %v", got, delayed, incomplete)
			}
		}
		for _, delay := range []time.Duration{time.Hour, 0, time.Minute, time.Hour} {
			send(1, delay)
		}
		expect(3, false)
		f.check(f.queue.Cancel(f.t.Context(), topic, 0, 3))
		time.Sleep(time.Minute)
		expect(1, false)
		for range 3 {
			send(600<<10, time.Hour)
		}
		expect(3, true)
		expect(4, false)
		f.expect("\x00", "\x00")
		expect(4, false)
	})
}
