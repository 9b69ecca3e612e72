package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/tests/testcluster"
)

// TestKillNodesAndWorkers kills nodes, and workers of both protocols, while a queue is at work. Every
// job ends accepted or in the dead-letter topic, and none is delivered after its acceptance was confirmed.
func TestKillNodesAndWorkers(t *testing.T) {
	jobs := 1_000_000
	if testing.Short() {
		jobs = 15_000
	}
	c := newTestCluster(t, 3)
	c.StartAll()
	c.createTopic(jobTopic, loadPartitions, nil)
	cl, err := client.New(c.ClientConfig())
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	queue := cl.Queue(jobQueue)
	configs := map[string]string{"share.record.lock.duration.ms": "2000", "share.heartbeat.interval.ms": "500", "share.retry.backoff.ms": "0"}
	if _, err := queue.Declare(t.Context(), client.QueueConfig{Topics: []string{jobTopic}, DeadLetters: "dlq.jobs", Configs: configs}); err != nil {
		t.Fatal(err)
	}
	workers := &workerPool{cluster: c, dir: t.TempDir()}
	for i := range workers.running {
		workers.replace(i)
	}
	var status client.QueueStatus
	awaitSettled := func(count int) {
		c.Eventually(fmt.Sprint(count, " jobs are settled"), func(ctx context.Context) (err error) {
			workers.check()
			if status, err = queue.Describe(ctx); err == nil && (status.Accepted+status.Failed < int64(count) || count == jobs && status.Backlog > 0) {
				err = fmt.Errorf("%+v", status.QueueCounts)
			}
			return err
		})
	}
	producer, share := c.client(kgo.DefaultProduceTopic(jobTopic), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.MaxBufferedRecords(jobs)), jobs/rounds(t)+1
	for round := range rounds(t) {
		for number := round * share; number < min((round+1)*share, jobs); number++ {
			producer.Produce(context.Background(), kgo.StringRecord(strconv.Itoa(number)), func(r *kgo.Record, err error) {
				if err != nil {
					t.Errorf("job %s: %v", r.Value, err)
				}
			})
		}
		awaitSettled(round*share + share/4)
		workers.replace(round % len(workers.running))
		for node := 1; node <= c.Size; node++ {
			if node == round%4+1 || round%4 == 3 { // Every fourth round kills all nodes.
				c.Kill(node)
			}
		}
		if round%4 != 3 {
			awaitSettled(round*share + share/2)
		}
		c.StartAll()
	}
	awaitSettled(jobs)
	for _, worker := range workers.running {
		worker.Kill()
	}
	checkJobs(t, workers.readJournals(jobs), readDeadJobs(t, cl), &status.QueueCounts)
}

// A workerPool has two workers of each protocol.
type workerPool struct {
	cluster *testCluster
	dir     string // of the journals
	running [4]*process.Process
	started int
}

// replace kills a worker, if it runs, and starts another one.
func (w *workerPool) replace(i int) {
	if w.running[i] != nil {
		w.running[i].Kill()
	}
	w.started++
	path := filepath.Join(w.dir, strconv.Itoa(w.started))
	args := append([]string{"kafka", path}, w.cluster.Brokers()...)
	if i%2 == 1 {
		args = append([]string{"http", path}, w.cluster.HTTPAddresses()...)
	}
	w.running[i], _ = testcluster.Run(w.cluster.t, process.Config{Args: args, Env: append(process.Environment(), queueWorker+"=1")})
}

func (w *workerPool) check() {
	for i, worker := range w.running {
		if err := testcluster.Exited(worker); err != nil {
			w.cluster.t.Fatalf("worker %d: %v", i, err)
		}
	}
}

// A jobHistory is what all workers have noted about one job.
type jobHistory struct {
	deliveries, confirmations int
	done                      bool
	lastRequest, confirmed    int64
}

func (w *workerPool) readJournals(jobs int) []jobHistory {
	t, histories := w.cluster.t, make([]jobHistory, jobs)
	paths, _ := filepath.Glob(filepath.Join(w.dir, "*")) // The pattern is valid.
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(text)) {
			if !strings.HasSuffix(line, "\n") { // The kill interrupted the write, so nothing was sent after it.
				break
			}
			fields := strings.Fields(line)
			number, _ := strconv.Atoi(fields[1])
			at, _ := strconv.ParseInt(fields[2], 10, 64)
			switch h := &histories[number]; line[0] {
			case jobDelivered:
				h.deliveries, h.lastRequest = h.deliveries+1, max(h.lastRequest, at)
			case jobDone:
				h.done = true
			case jobConfirmed:
				h.confirmations, h.confirmed = h.confirmations+1, at
			}
		}
	}
	return histories
}

func readDeadJobs(t *testing.T, cl *client.Client) map[int]bool {
	t.Helper()
	dead := map[int]bool{}
	end, err := cl.EndOffsets(t.Context(), "dlq.jobs")
	if err == nil {
		err = cl.Replay(t.Context(), client.ReplayRequest{To: end, Visit: func(r client.Record) error {
			number, err := strconv.Atoi(string(r.Value))
			dead[number] = true
			return err
		}})
	}
	if err != nil {
		t.Fatal(err)
	}
	return dead
}

func checkJobs(t *testing.T, histories []jobHistory, dead map[int]bool, counts *client.QueueCounts) {
	t.Helper()
	var deliveries, confirmed, lost, late int
	for number, h := range histories {
		deliveries, confirmed = deliveries+h.deliveries, confirmed+h.confirmations
		if !h.done && !dead[number] {
			lost++
		}
		if h.confirmations > 1 || h.confirmations == 1 && (h.lastRequest > h.confirmed || dead[number]) {
			late++
		}
	}
	t.Logf("%d jobs, %d deliveries: %d accepted (%d confirmed to their workers), %d dead letters; %d lost, %d delivered after their confirmation",
		len(histories), deliveries, counts.Accepted, confirmed, len(dead), lost, late)
	if lost > 0 || late > 0 || confirmed < len(histories)/2 {
		t.Error("jobs were lost or delivered too often, or too few were confirmed")
	}
	if counts.Failed != int64(len(dead)) || counts.Accepted+counts.Failed != int64(len(histories)) {
		t.Errorf("the queue counts %+v", *counts)
	}
}
