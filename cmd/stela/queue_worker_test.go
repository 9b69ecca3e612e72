package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
)

// queueWorker is the variable that turns the test binary into a worker of TestKillNodesAndWorkers.
const queueWorker = "QUEUE_TEST_WORKER"

const (
	jobTopic = "jobs"
	jobQueue = "workers"
)

// A worker's journal has one line for each of these events, with the job's number and a time.
const (
	jobDelivered = 'D' // The time is when the request for it began.
	jobDone      = 'A' // The worker is about to accept it.
	jobConfirmed = 'C' // The time is after the cluster confirmed that.
)

// jobOutcome rejects some jobs, lets some fail until their limit, and lets some fail once.
func jobOutcome(number, deliveries int) kgo.AckStatus {
	switch {
	case number%1000 == 0:
		return kgo.AckReject
	case number%1000 == 1 || number%100 == 2 && deliveries == 1:
		return kgo.AckRelease
	}
	return kgo.AckAccept
}

// A journal collects lines and writes them with one call, so they survive the kill of the process.
type journal struct {
	file  *os.File
	lines []byte
}

func (j *journal) add(event rune, number int, at time.Time) {
	j.lines = fmt.Appendf(j.lines, "%c %d %d\n", event, number, at.UnixNano())
}

// deliver notes a delivery, and returns the job's number and outcome.
func (j *journal) deliver(value []byte, deliveries int, requested time.Time) (int, kgo.AckStatus) {
	number, _ := strconv.Atoi(string(value)) // A wrong number would leave a job without an outcome.
	j.add(jobDelivered, number, requested)
	outcome := jobOutcome(number, deliveries)
	if outcome == kgo.AckAccept {
		j.add(jobDone, number, requested)
	}
	return number, outcome
}

func (j *journal) flush() error {
	_, err := j.file.Write(j.lines)
	j.lines = j.lines[:0]
	return err
}

// runQueueWorker works until it is killed. The addresses are those of its protocol.
func runQueueWorker(protocol, path string, addresses []string) int {
	file, err := os.Create(path)
	if work := (map[string]func(*journal, []string) error{"kafka": workOverKafka, "http": workOverHTTP})[protocol]; err == nil {
		err = work(&journal{file: file}, addresses)
	}
	fmt.Fprintln(os.Stderr, err)
	return 1
}

func workOverHTTP(j *journal, addresses []string) error {
	c, err := client.New(client.Config{HTTP: addresses})
	if err != nil {
		return err
	}
	for ctx, queue := context.Background(), c.Queue(jobQueue); ; {
		requested := time.Now()
		messages, err := queue.Receive(ctx, jobTopic, 500, time.Second)
		if err != nil {
			return err
		}
		if len(messages) == 0 {
			continue
		}
		receipts, accepted := map[kgo.AckStatus][]string{}, map[string]int{}
		for i := range messages {
			m := &messages[i]
			number, outcome := j.deliver(m.Value, m.Deliveries, requested)
			if receipts[outcome] = append(receipts[outcome], m.Receipt); outcome == kgo.AckAccept {
				accepted[m.Receipt] = number
			}
		}
		if err := j.flush(); err != nil {
			return err
		}
		stale, err := queue.Acknowledge(ctx, jobTopic, client.Outcomes{Accept: receipts[kgo.AckAccept], Release: receipts[kgo.AckRelease], Reject: receipts[kgo.AckReject]})
		if err != nil {
			return err
		}
		for _, receipt := range stale {
			delete(accepted, receipt)
		}
		for _, number := range accepted {
			j.add(jobConfirmed, number, time.Now())
		}
		if err := j.flush(); err != nil {
			return err
		}
	}
}

func workOverKafka(j *journal, addresses []string) error {
	var mu sync.Mutex // guards failed
	failed := map[int32]bool{}
	// With a strict limit the client fetches only during a poll, so no request is older than that.
	cl, err := kgo.NewClient(kgo.SeedBrokers(addresses...), kgo.ShareGroup(jobQueue), kgo.ConsumeTopics(jobTopic), kgo.ShareMaxRecordsStrict(),
		kgo.FetchMaxWait(50*time.Millisecond), kgo.MetadataMinAge(50*time.Millisecond), kgo.AlwaysRetryEOF(),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			mu.Lock()
			defer mu.Unlock()
			for _, r := range results {
				failed[r.Partition] = failed[r.Partition] || r.Err != nil
			}
		}))
	if err != nil {
		return err
	}
	for ctx, requested := context.Background(), time.Now(); ; {
		records, accepted := cl.PollFetches(ctx).Records(), map[int]int32{}
		if len(records) == 0 {
			continue
		}
		outcomes := make([]kgo.AckStatus, len(records))
		for i, r := range records {
			var number int
			if number, outcomes[i] = j.deliver(r.Value, int(r.DeliveryCount()), requested); outcomes[i] == kgo.AckAccept {
				accepted[number] = r.Partition
			}
		}
		if err := j.flush(); err != nil {
			return err
		}
		requested = time.Now()
		for i, r := range records {
			r.Ack(outcomes[i])
		}
		if err := cl.FlushAcks(ctx); err != nil {
			return err
		}
		mu.Lock()
		for number, partition := range accepted {
			if !failed[partition] {
				j.add(jobConfirmed, number, time.Now())
			}
		}
		clear(failed)
		mu.Unlock()
		if err := j.flush(); err != nil {
			return err
		}
	}
}
