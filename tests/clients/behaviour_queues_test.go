package clients

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A jobKind says what a worker does with a job.
type jobKind string

const (
	goodJob     jobKind = ""
	flakyJob    jobKind = "flaky"    // It releases the first delivery, and accepts any other.
	rejectedJob jobKind = "rejected" // It rejects the job.
	releasedJob jobKind = "released" // It releases every delivery.
	throwingJob jobKind = "throwing" // It closes its client and starts again.
	crashingJob jobKind = "crashing" // It exits without closing and starts again.
)

// mostRepeats is how often Stela may repeat a last attempt, as docs/reference/queues.md says.
const mostRepeats = 5

// A queueHistory is one worker, which empties a queue while its supervisor keeps it running.
type queueHistory struct {
	client            string // see startShareConsumer
	partitions, limit int
	jobs              []jobKind
	// closes says for each of the worker's first lives after how many jobs it closes, as for a deployment.
	closes []int
	// repeats is by how much Stela may exceed the limit. It is 0 unless a worker may accept jobs and then close during a last attempt.
	repeats int
}

func queueHistories(random *rand.Rand) map[string]queueHistory {
	jobs := func(kinds ...jobKind) []jobKind {
		all := append(make([]jobKind, 40+random.IntN(40)), kinds...)
		random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		return all
	}
	closes := func(count int) (after []int) {
		for range count {
			after = append(after, 1+random.IntN(12))
		}
		return after
	}
	outcomes := []jobKind{flakyJob, flakyJob, flakyJob, rejectedJob, releasedJob}
	everything := slices.Concat(outcomes, []jobKind{throwingJob, crashingJob})
	return map[string]queueHistory{
		"outcomes":             {"explicit", 3, 2 + random.IntN(9), jobs(outcomes...), nil, 0},
		"implicit throw":       {"implicit", 1, 5, jobs(throwingJob), nil, 0},
		"explicit throw":       {"explicit", 1, 4 + random.IntN(4), jobs(throwingJob), nil, 0},
		"throw after prefetch": {"franz-go", 1, 4 + random.IntN(4), jobs(throwingJob), nil, 0},
		"crash":                {"implicit", 3, 2 + random.IntN(4), jobs(crashingJob), nil, 0},
		"implicit close":       {"implicit", 1, 5, jobs(), closes(2), 0},
		"close after prefetch": {"franz-go", 3, 2 + random.IntN(4), jobs(), closes(5), mostRepeats},
		"all with librdkafka":  {"explicit", 3, 2 + random.IntN(4), jobs(everything...), closes(2), mostRepeats},
		"all with franz-go":    {"franz-go", 3, 2 + random.IntN(4), jobs(everything...), closes(2), mostRepeats},
	}
}

// TestBehaviourOfQueues gives Kafka and Stela the same workers. Both must keep the same bounds on deliveries
// and restarts, and Stela must also get every job done that can succeed.
func TestBehaviourOfQueues(t *testing.T) {
	c := startComparison(t, "group.share.min.heartbeat.interval.ms=200", "group.share.heartbeat.interval.ms=200")
	for name, h := range queueHistories(rand.New(rand.NewPCG(*historySeed, 0))) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			onKafka, onStela := runOnBoth(t, c, h.run)
			t.Logf("%d jobs with a limit of %d; Kafka: %v; Stela: %v", len(h.jobs), h.limit, onKafka, onStela)
			onKafka.checkBounds(t, "Kafka", h.limit)
			onStela.checkBounds(t, "Stela", h.limit+h.repeats)
			if lost := onStela.lost(); len(lost) > 0 {
				t.Errorf("Stela gave up the good jobs %v, and Kafka %v", lost, onKafka.lost())
			}
			for job, kind := range h.jobs {
				if got := onStela.counts[job]; kind != goodJob && kind != flakyJob && kind != rejectedJob && slices.Max(append(got, 0)) < h.limit {
					t.Errorf("Stela gave up the %s job %d after the deliveries %v, and Kafka after %v", kind, job, got, onKafka.counts[job])
				}
			}
		})
	}
}

// A queueOutcome is what the worker has seen of each job.
type queueOutcome struct {
	kinds    []jobKind
	counts   [][]int // of its deliveries
	settled  []bool  // The worker has accepted or rejected it.
	certain  []bool  // A commit has confirmed that.
	restarts int     // because of a job
}

func (o *queueOutcome) String() string {
	most := slices.MaxFunc(o.counts, func(a, b []int) int { return len(a) - len(b) })
	return fmt.Sprintf("%d restarts, up to %d deliveries, %d good jobs lost", o.restarts, len(most), len(o.lost()))
}

func (o *queueOutcome) lost() (jobs []int) {
	for job, kind := range o.kinds {
		if (kind == goodJob || kind == flakyJob) && !o.settled[job] {
			jobs = append(jobs, job)
		}
	}
	return jobs
}

func (o *queueOutcome) checkBounds(t *testing.T, server string, most int) {
	t.Helper()
	mostRestarts, wrong := 0, map[int][]int{}
	for job, counts := range o.counts {
		if kind := o.kinds[job]; kind == throwingJob || kind == crashingJob {
			mostRestarts += most
		}
		for i, count := range counts {
			if count > most || i > 0 && count <= counts[i-1] {
				wrong[job] = counts
			}
		}
	}
	if len(wrong) > 0 {
		t.Errorf("%s: the delivery counts of %d jobs do not rise, or exceed %d: %.300s", server, len(wrong), most, fmt.Sprint(wrong))
	}
	if o.restarts > mostRestarts {
		t.Errorf("%s: the worker restarted %d times, want at most %d", server, o.restarts, mostRestarts)
	}
}

func (h queueHistory) run(t *testing.T, c *contender) *queueOutcome {
	ctx, cancel := context.WithTimeout(t.Context(), 2*smokeTimeout)
	defer cancel()
	n := len(h.jobs)
	o := &queueOutcome{kinds: h.jobs, counts: make([][]int, n), settled: make([]bool, n), certain: make([]bool, n)}
	cl := franz(t, c.with(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1))...)
	queue := h.fill(t, c, cl)
	isEmpty := func() bool {
		if ctx.Err() != nil {
			t.Fatalf("the queue has not become empty: %v", o)
		}
		return isShareGroupEmpty(ctx, cl, queue, h.partitions)
	}
	for life, done := 0, false; !done; life++ {
		left := -1
		if life < len(h.closes) {
			left = h.closes[life]
		}
		done = o.live(t, startShareConsumer(t, h.client, c.address, queue), left, isEmpty)
		noError(t, ctx.Err())
	}
	return o
}

// live runs the worker once, for a number of jobs or -1. It reports whether the queue is empty.
func (o *queueOutcome) live(t *testing.T, consumer shareConsumer, left int, isEmpty func() bool) bool {
	for {
		batch := consumer.poll()
		if len(batch) == 0 && isEmpty() {
			consumer.close()
			return true
		}
		for _, j := range batch {
			if o.counts[j.job] = append(o.counts[j.job], j.deliveries); o.certain[j.job] {
				t.Errorf("job %d came again after its outcome was confirmed", j.job)
			}
		}
		for _, j := range batch {
			outcome := kgo.AckAccept
			switch kind := o.kinds[j.job]; {
			case left == 0:
				consumer.close()
				return false
			case kind == throwingJob:
				consumer.close()
				o.restarts++
				return false
			case kind == crashingJob:
				consumer.crash()
				o.restarts++
				return false
			case kind == rejectedJob:
				outcome = kgo.AckReject
			case kind == releasedJob, kind == flakyJob && j.deliveries == 1:
				outcome = kgo.AckRelease
			}
			consumer.acknowledge(j.job, outcome)
			o.settled[j.job], left = outcome != kgo.AckRelease, left-1
		}
		if len(batch) > 0 {
			consumer.commit()
		}
		for _, j := range batch {
			o.certain[j.job] = o.settled[j.job]
		}
	}
}

// fill returns the name of a new topic with the jobs, and of a share group that starts at the first.
func (h queueHistory) fill(t *testing.T, c *contender, cl *kgo.Client) string {
	t.Helper()
	name := unique("queue")
	_, err := c.admin.CreateTopic(t.Context(), int32(h.partitions), -1, nil, name)
	noError(t, err)
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: name,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "share.auto.offset.reset", Value: new("earliest")},
			{Name: "share.delivery.count.limit", Value: new(strconv.Itoa(h.limit))},
			{Name: "share.record.lock.duration.ms", Value: new("10000")}, // Kafka may keep the locks of a crashed worker until they time out.
		},
	}}
	response, err := request.RequestWith(t.Context(), cl)
	noError(t, err)
	records := make([]*kgo.Record, len(h.jobs))
	for i := range records {
		records[i] = &kgo.Record{Topic: name, Partition: int32(i % h.partitions), Value: []byte(strconv.Itoa(i))}
	}
	noError(t, errors.Join(kerr.ErrorForCode(response.Resources[0].ErrorCode), cl.ProduceSync(t.Context(), records...).FirstErr()))
	return name
}

// isShareGroupEmpty reports whether a share group has no lag. Until its first member has joined, the request may fail.
func isShareGroupEmpty(ctx context.Context, cl *kgo.Client, group string, partitions int) bool {
	request := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	request.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group}}
	response, err := request.RequestWith(ctx, cl)
	if err != nil || len(response.Groups[0].Topics) == 0 {
		return false
	}
	for _, p := range response.Groups[0].Topics[0].Partitions {
		if p.ErrorCode == 0 && p.Lag == 0 {
			partitions--
		}
	}
	return partitions == 0
}
