package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/tests/testcluster"
	"github.com/stela-db/stela/tests/testcluster/testshop"
)

const (
	transfersTopic = "transfers" // Each transaction writes its number to every partition.
	latestTopic    = "latest"    // It is compacted.
	accountsTopic  = "accounts"  // Each append adds two events to a stream.
	jobsTopic      = "jobs"      // A group and a queue follow it.
	jobsGroup      = "followers"
	jobsQueue      = "workers"

	// lanes is the number of partitions, keys and streams. Write n goes to lane n % lanes.
	lanes = 6
	// abortEvery says which transactions are aborted.
	abortEvery   = 5
	loadInterval = 25 * time.Millisecond
)

// A load is the numbered writes of TestDisaster besides the orders.
type load struct {
	t                                                      *testing.T
	transactions, updates, appends, jobs, commits, accepts testshop.Timeline
}

func (l *load) timelines() []*testshop.Timeline {
	return []*testshop.Timeline{&l.transactions, &l.updates, &l.appends, &l.jobs, &l.commits, &l.accepts}
}

func (l *load) check(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *load) connect(cluster *testcluster.Cluster) *client.Client {
	log, err := client.New(cluster.ClientConfig())
	l.check(err)
	l.t.Cleanup(log.Close)
	return log
}

func (l *load) connectKafka(cluster *testcluster.Cluster, options ...kgo.Opt) *kgo.Client {
	kafka, err := kgo.NewClient(append(options, kgo.SeedBrokers(cluster.Brokers()...), kgo.MetadataMinAge(100*time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0))...)
	l.check(err)
	l.t.Cleanup(kafka.Close)
	return kafka
}

// start creates the topics, and writes to them until ctx ends.
func (l *load) start(ctx context.Context, cluster *testcluster.Cluster, running *sync.WaitGroup) {
	log, kafka := l.connect(cluster), l.connectKafka(cluster)
	// The restored cluster ends the transaction that was open at the point when its time is up.
	transactional := l.connectKafka(cluster, kgo.TransactionalID("transferrer"), kgo.TransactionTimeout(20*time.Second))
	compacted := map[string]string{"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01", "max.compaction.lag.ms": "1000"}
	l.check(log.CreateTopics(ctx, client.Topic{Name: transfersTopic, Partitions: lanes}, client.Topic{Name: jobsTopic, Partitions: lanes},
		client.Topic{Name: latestTopic, Partitions: 1, Configs: compacted}, client.EventStoreTopic(accountsTopic, lanes)))
	_, err := log.Queue(jobsQueue).Declare(ctx, client.QueueConfig{Topics: []string{jobsTopic}})
	l.check(err)
	for _, step := range []func(int) error{
		func(n int) error { return l.transfer(ctx, transactional, n) },
		func(n int) error { return l.update(ctx, kafka, n) },
		func(n int) error { return l.append(ctx, log, n) },
		func(n int) error { return l.addJob(ctx, kafka, n) },
	} {
		running.Go(func() { testshop.Repeat(ctx, l.t, loadInterval, step) })
	}
	running.Go(func() { // The worker is slow, so that the queue has a backlog at every point.
		testshop.Repeat(ctx, l.t, 4*loadInterval, func(int) error { return l.work(ctx, log.Queue(jobsQueue)) })
	})
	running.Go(func() { // A record that may have been sent waits for its response even after its context has ended.
		<-ctx.Done()
		kafka.Close()
		transactional.Close()
	})
}

func numbered(topic string, partition, n int) *kgo.Record {
	return &kgo.Record{Topic: topic, Partition: int32(partition), Key: []byte(strconv.Itoa(n % lanes)), Value: []byte(strconv.Itoa(n))}
}

func (l *load) number(value []byte) int {
	n, err := strconv.Atoi(string(bytes.TrimSpace(value)))
	if err != nil {
		l.t.Error(err)
	}
	return n
}

func (l *load) transfer(ctx context.Context, kafka *kgo.Client, n int) error {
	var records []*kgo.Record
	for partition := range lanes {
		records = append(records, numbered(transfersTopic, partition, n))
	}
	if err := kafka.BeginTransaction(); err != nil {
		return fmt.Errorf("begin transaction %d: %w", n, err)
	}
	if kafka.ProduceSync(ctx, records...).FirstErr() == nil && n%abortEvery != 0 {
		l.transactions.Sending(n)
		if kafka.EndTransaction(ctx, kgo.TryCommit) == nil {
			l.transactions.Acknowledged(n)
			return nil
		}
	}
	return kafka.EndTransaction(ctx, kgo.TryAbort)
}

// update is large, so that segments fill up and compaction has work.
func (l *load) update(ctx context.Context, kafka *kgo.Client, n int) error {
	record := numbered(latestTopic, 0, n)
	record.Value = fmt.Appendf(nil, "%48000d", n)
	return send(&l.updates, n, func() error { return kafka.ProduceSync(ctx, record).FirstErr() })
}

func (l *load) append(ctx context.Context, log *client.Client, n int) error {
	version := 2 * (n / lanes)
	event := func(version int) client.Event {
		return client.Event{ID: strconv.Itoa(version), Type: "booked", Source: "/test", Data: []byte(strconv.Itoa(n))}
	}
	return send(&l.appends, n, func() error {
		_, err := log.Stream(accountsTopic, strconv.Itoa(n%lanes)).Append(ctx, client.Expected(version-1), event(version), event(version+1))
		return err
	})
}

// addJob commits the group's offset right after the record, so an inconsistent point would have the
// group ahead of its topic.
func (l *load) addJob(ctx context.Context, kafka *kgo.Client, n int) error {
	record := numbered(jobsTopic, n%lanes, n)
	if err := send(&l.jobs, n, func() error { return kafka.ProduceSync(ctx, record).FirstErr() }); err != nil {
		return err
	}
	return send(&l.commits, n, func() error {
		return testcluster.Poll(ctx, func(ctx context.Context) error {
			return kadm.NewClient(kafka).CommitAllOffsets(ctx, jobsGroup, kadm.OffsetsFromRecords(*record))
		})
	})
}

// work accepts one job.
func (l *load) work(ctx context.Context, queue *client.Queue) error {
	messages, err := queue.Receive(ctx, jobsTopic, 1, time.Second)
	if err != nil || len(messages) == 0 {
		return err
	}
	n := l.number(messages[0].Value)
	l.accepts.Sending(n)
	stale, err := queue.Acknowledge(ctx, jobsTopic, client.Outcomes{Accept: []string{messages[0].Receipt}})
	if err == nil && len(stale) == 0 {
		l.accepts.Acknowledged(n)
	}
	return err
}

func send(timeline *testshop.Timeline, n int, write func() error) error {
	timeline.Sending(n)
	err := write()
	if err == nil {
		timeline.Acknowledged(n)
	}
	return err
}

// read returns how often each number occurs in the committed records of a topic, and the topic's end.
func (l *load) read(ctx context.Context, log *client.Client, topic string) (counts map[int]int, end client.Offsets, err error) {
	start, err := log.StartOffsets(ctx, topic)
	if err != nil {
		return nil, nil, err
	}
	if end, err = log.EndOffsets(ctx, topic); err != nil {
		return nil, nil, err
	}
	counts = map[int]int{}
	return counts, end, log.Replay(ctx, client.ReplayRequest{From: start, To: end, Visit: func(r client.Record) error {
		counts[l.number(r.Value)]++
		return nil
	}})
}

// awaitCompaction waits until compaction has removed records.
func (l *load) awaitCompaction(cluster *testcluster.Cluster) {
	log := l.connect(cluster)
	cluster.Eventually("compaction", func(ctx context.Context) error {
		counts, end, err := l.read(ctx, log, latestTopic)
		if err == nil && int64(len(counts)) == end.Events() {
			err = errors.New("no record was removed")
		}
		return err
	})
}

// checkPoint checks that a restored cluster has exactly the writes of a point. It empties the queue.
func (l *load) checkPoint(cluster *testcluster.Cluster, point time.Time) {
	ctx, cancel := context.WithTimeout(l.t.Context(), testTimeout)
	defer cancel()
	log := l.connect(cluster)
	whole := func(topic string, copies int) (map[int]bool, client.Offsets) {
		var counts map[int]int
		var end client.Offsets
		cluster.Eventually("read "+topic, func(ctx context.Context) (err error) {
			counts, end, err = l.read(ctx, log, topic)
			return err
		})
		found := map[int]bool{}
		for n, count := range counts {
			if found[n] = true; count != copies {
				l.t.Errorf("%s has %d records of write %d, want %d", topic, count, n, copies)
			}
		}
		return found, end
	}
	transactions, _ := whole(transfersTopic, lanes)
	l.transactions.CheckPoint(l.t, "transactions", point, transactions)

	updates, end := whole(latestTopic, 1)
	l.t.Logf("compaction has left %d of %d updates", len(updates), end.Events())
	for n := range maps.Clone(updates) {
		for ; n >= 0; n -= lanes { // An update stands for those that it has replaced.
			updates[n] = true
		}
	}
	l.updates.CheckPoint(l.t, "updates", point, updates)
	l.appends.CheckPoint(l.t, "appends", point, l.readStreams(ctx, log))

	jobs, end := whole(jobsTopic, 1)
	l.jobs.CheckPoint(l.t, "jobs", point, jobs)
	l.commits.CheckPoint(l.t, "commits", point, l.readCommits(ctx, l.connectKafka(cluster), end))
	l.drain(ctx, log.Queue(jobsQueue), jobs)
	l.accepts.CheckPoint(l.t, "accepted jobs", point, jobs)
}

func (l *load) readStreams(ctx context.Context, log *client.Client) map[int]bool {
	found := map[int]bool{}
	for lane := range lanes {
		events, err := log.Stream(accountsTopic, strconv.Itoa(lane)).All(ctx)
		l.check(err)
		for i, e := range events {
			n := l.number(e.Data)
			if found[n] = true; e.Version != int64(i) || e.ID != strconv.Itoa(i) || n != i/2*lanes+lane || len(events)%2 != 0 {
				l.t.Fatalf("event %d of %d in stream %d is %+v", i, len(events), lane, e)
			}
		}
	}
	return found
}

func (l *load) readCommits(ctx context.Context, kafka *kgo.Client, end client.Offsets) map[int]bool {
	var offsets kadm.OffsetResponses
	l.check(testcluster.Poll(ctx, func(ctx context.Context) (err error) { // The request may go to a node that is down.
		offsets, err = kadm.NewClient(kafka).FetchOffsets(ctx, jobsGroup)
		return errors.Join(err, offsets.Error())
	}))
	found := map[int]bool{}
	for partition, committed := range offsets[jobsTopic] {
		if last := end.Offset(jobsTopic, partition); committed.At > last {
			l.t.Errorf("the group is at %d in partition %d, which ends at %d", committed.At, partition, last)
		}
		for offset := range int(committed.At) {
			found[offset*lanes+int(partition)] = true
		}
	}
	return found
}

// drain takes all jobs that the queue still delivers, and removes them from a set.
func (l *load) drain(ctx context.Context, queue *client.Queue, jobs map[int]bool) {
	for {
		messages, err := queue.Receive(ctx, jobsTopic, 1000, time.Second)
		l.check(err)
		var outcomes client.Outcomes
		for _, m := range messages {
			delete(jobs, l.number(m.Value))
			outcomes.Accept = append(outcomes.Accept, m.Receipt)
		}
		if len(messages) > 0 {
			_, err = queue.Acknowledge(ctx, jobsTopic, outcomes)
			l.check(err)
		}
		status, err := queue.Describe(ctx)
		if l.check(err); status.Backlog == 0 {
			return
		}
	}
}
