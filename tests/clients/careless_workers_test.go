package clients

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	carelessJobs = 400
	// workerIdle is how long a worker waits before it takes its queue for empty. It exceeds the
	// duration of a lock and the time to join a group.
	workerIdle = 20 * time.Second
)

// A carelessWorker works on a queue until it is empty, and returns the jobs that it has handled.
type carelessWorker func(t *testing.T, brokers, queue string) []string

// TestCarelessWorkers runs the same workers on Kafka and on Stela, which must not give up more jobs.
func TestCarelessWorkers(t *testing.T) {
	covers(t, "confluent-kafka (librdkafka)", "share groups: workers that release whole batches or crash handle as many jobs as on Kafka")
	kafka := kafkaBroker(t, "group.share.min.record.lock.duration.ms=1000", "share.coordinator.state.topic.num.partitions=1", "offsets.topic.num.partitions=1")
	for name, work := range map[string]carelessWorker{
		"orderly closes":   closeEveryTenJobs,
		"released batches": failOnOneJob("release"),
		"crash on one job": failOnOneJob("crash"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			handled := func(brokers string) int {
				jobs := work(t, brokers, fillQueue(t, brokers))
				slices.Sort(jobs)
				return len(slices.Compact(jobs))
			}
			onKafka, onStela := handled(kafka), handled(brokers)
			t.Logf("of %d jobs, %d were handled on Kafka and %d on Stela", carelessJobs, onKafka, onStela)
			if onStela < max(onKafka, carelessJobs-1) {
				t.Error("Stela gave up healthy jobs")
			}
		})
	}
}

// fillQueue returns the name of a new topic with numbered jobs, and of a share group that starts at the first.
func fillQueue(t *testing.T, brokers string) string {
	t.Helper()
	name := unique("careless")
	cl := franz(t, kgo.SeedBrokers(strings.Split(brokers, ",")...), kgo.DefaultProduceTopic(name), kgo.UnknownTopicRetries(-1))
	if _, err := kadm.NewClient(cl).CreateTopic(t.Context(), 1, -1, nil, name); err != nil {
		t.Fatal(err)
	}
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: name,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "share.auto.offset.reset", Value: new("earliest")}, {Name: "share.record.lock.duration.ms", Value: new("5000")},
		},
	}}
	response, err := request.RequestWith(t.Context(), cl)
	if err != nil {
		t.Fatal(err)
	}
	records := make([]*kgo.Record, carelessJobs)
	for i := range records {
		records[i] = kgo.StringRecord(strconv.Itoa(i))
	}
	if err := errors.Join(kerr.ErrorForCode(response.Resources[0].ErrorCode), cl.ProduceSync(t.Context(), records...).FirstErr()); err != nil {
		t.Fatal(err)
	}
	return name
}

// closeEveryTenJobs restarts a worker five times. Each time it releases the jobs that it has fetched ahead.
func closeEveryTenJobs(t *testing.T, brokers, queue string) (jobs []string) {
	for _, count := range []int{10, 10, 10, 10, 10, carelessJobs} {
		cl := franz(t, kgo.SeedBrokers(strings.Split(brokers, ",")...), kgo.ShareGroup(queue), kgo.ConsumeTopics(queue), kgo.FetchMaxWait(200*time.Millisecond))
		for range count {
			ctx, cancel := context.WithTimeout(t.Context(), workerIdle)
			records := cl.PollRecords(ctx, 1).Records()
			if cancel(); len(records) == 0 {
				break
			}
			jobs = append(jobs, string(records[0].Value))
			records[0].Ack(kgo.AckAccept)
		}
		cl.Close()
	}
	return jobs
}

// failOnOneJob runs careless_worker.py, and restarts it after a crash as a supervisor would.
func failOnOneJob(how string) carelessWorker {
	const crashed, maxRestarts = 3, 30
	return func(t *testing.T, brokers, queue string) (jobs []string) {
		env := []string{"BROKERS=" + brokers, "TOPIC=" + queue, "BAD=137", fmt.Sprint("IDLE=", workerIdle.Seconds())}
		for range maxRestarts {
			worker := exec.CommandContext(t.Context(), librdkafka(t), "librdkafka/careless_worker.py", how)
			worker.Env, worker.Stderr = append(worker.Environ(), env...), t.Output()
			out, err := worker.Output()
			if jobs = append(jobs, strings.Fields(string(out))...); err == nil {
				return jobs
			}
			if worker.ProcessState.ExitCode() != crashed {
				t.Fatal(err)
			}
		}
		t.Fatalf("the bad job has crashed the worker %d times", maxRestarts)
		return nil
	}
}
