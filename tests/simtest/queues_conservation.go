package simtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
)

const (
	choreTopic = "chores"
	// badChore is the value of the jobs on which every handler fails. The others always succeed.
	badChore              = "bad"
	badChores, goodChores = 2, 22
	// choresWithin is how long the workers may take for all jobs.
	choresWithin = 10 * time.Minute
	// choreDeliveries is the default limit, which the queues of the careless workers have.
	choreDeliveries = 5
)

// checkConservation lets workers with bad habits empty their queues while a node restarts. Every job must
// end as accepted or dead, and exactly the bad ones as dead. The other faults pause meanwhile, because no
// queue can tell a job that crashes its worker from one whose worker is cut off during each attempt.
func (r *run) checkConservation(ctx context.Context, kinds []fault) error {
	restart := slices.IndexFunc(kinds, func(f fault) bool { return f.name == "restart" })
	if restart < 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, choresWithin)
	defer cancel()
	random := rand.New(rand.NewPCG(r.Seed, 380))
	c := r.work.stela()
	defer c.Close()
	if err := sendChores(ctx, c, random, r.work.tiered(map[string]string{"segment.ms": "1"})); err != nil {
		return fmt.Errorf("send the jobs of the careless workers: %w", err)
	}
	workers := []*carelessWorker{
		{queue: "releasing", live: (*carelessWorker).releaseBatches},
		{queue: "restarting", live: (*carelessWorker).takeAFew},
		{queue: "concurrent", live: (*carelessWorker).runHandlers},
	}
	for _, k := range workers {
		k.work, k.random = r.work, rand.New(rand.NewPCG(random.Uint64(), 0))
		if _, err := c.Queue(k.queue).Declare(ctx, client.QueueConfig{
			Topics: []string{choreTopic}, DeadLetters: "dlq." + k.queue, Configs: map[string]string{"share.record.lock.duration.ms": "10000", "share.retry.backoff.ms": "0", "share.delays.enable": "false"},
		}); err != nil {
			return err
		}
	}
	outcomes := make(chan error, len(workers))
	for _, k := range workers {
		go func() { outcomes <- k.emptyQueue(ctx, c.Queue(k.queue)) }() // ends with the backlog or ctx
	}
	sleepRandom(random, 20*time.Second)
	err := r.inject(kinds[restart], random)
	for range workers {
		err = errors.Join(err, <-outcomes)
	}
	if err != nil {
		return err
	}
	return r.awaitRecovery(ctx)
}

func sendChores(ctx context.Context, c *client.Client, random *rand.Rand, configs map[string]string) error {
	if err := c.CreateTopics(ctx, client.Topic{Name: choreTopic, Partitions: 3, Configs: configs}); err != nil {
		return err
	}
	producer, err := c.Producer(client.ProducerConfig{})
	if err != nil {
		return err
	}
	defer producer.Close()
	var records []*client.Record
	for _, n := range random.Perm(badChores + goodChores) {
		value := fmt.Sprint("good-", n)
		if n < badChores {
			value = badChore
		}
		records = append(records, &client.Record{Topic: choreTopic, Key: fmt.Append(nil, random.Uint32()), Value: []byte(value)})
	}
	return producer.Produce(ctx, records...)
}

// A carelessWorker is a program that its supervisor starts again whenever it ends.
type carelessWorker struct {
	queue string
	// live runs the program once. crash ends ctx and cuts the program's connections.
	live    func(k *carelessWorker, ctx context.Context, crash func()) error
	work    *Workload
	random  *rand.Rand
	handled sync.Map // has the values of the jobs whose handlers have succeeded
}

func (k *carelessWorker) emptyQueue(ctx context.Context, queue *client.Queue) error {
	var status client.QueueStatus
	for done := false; !done; done = status.Backlog == 0 {
		alive, crash := context.WithCancel(ctx)
		err := k.live(k, alive, func() {
			crash()
			time.Sleep(time.Millisecond) // The connections close before the client can say goodbye.
		})
		if crash(); err == nil {
			status, err = queue.Describe(ctx)
		}
		if err != nil {
			return fmt.Errorf("queue %s did not become empty: %w", k.queue, err)
		}
	}
	letters, _, err := k.work.readTopic(ctx, "dlq."+k.queue, true)
	if err != nil {
		return err
	}
	dead, handled := map[string]bool{}, 0
	for _, letter := range letters {
		if !isBadChore(letter) {
			return fmt.Errorf("LOST: queue %s gave up job %s, whose handler would succeed", k.queue, letter.Value)
		}
		dead[string(letter.Key)] = true
	}
	for range k.handled.Range {
		handled++
	}
	if handled != goodChores || status.Accepted != goodChores || len(dead) != badChores || status.Failed != badChores {
		return fmt.Errorf("LOST: of %d good and %d bad jobs, queue %s has %d handled, %d dead and %+v", goodChores, badChores, k.queue, handled, len(dead), status.QueueCounts)
	}
	return nil
}

func isBadChore(r *kgo.Record) bool { return string(r.Value) == badChore }

// dialer makes connections that end with a life of the program.
func (k *carelessWorker) dialer(alive context.Context) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, address string) (net.Conn, error) {
		if alive.Err() != nil {
			return nil, alive.Err()
		}
		conn, err := k.work.network.Dial(ctx, address)
		if err == nil {
			context.AfterFunc(alive, func() { conn.Close() })
		}
		return conn, err
	}
}

// consume passes jobs to handle until that returns false or none come, and closes in good order. The
// client fetches ahead in the meantime.
func (k *carelessWorker) consume(ctx context.Context, atOnce int, handle func([]*kgo.Record) bool) error {
	c, err := kgo.NewClient(k.work.options(kgo.ShareGroup(k.queue), kgo.ConsumeTopics(choreTopic), kgo.FetchMaxWait(time.Second), kgo.Dialer(k.dialer(ctx)))...)
	if err != nil {
		return err
	}
	defer c.Close()
	for {
		limited, cancel := context.WithTimeout(ctx, 6*time.Second)
		records := c.PollRecords(limited, atOnce).Records()
		cancel()
		for _, r := range records {
			if r.DeliveryCount() > choreDeliveries+maxRepeats {
				return fmt.Errorf("job %s was delivered %d times", r.Value, r.DeliveryCount())
			}
		}
		if sleepRandom(k.random, 100*time.Millisecond); len(records) == 0 || !handle(records) {
			return nil
		}
	}
}

// releaseBatches releases every batch that has a bad job in it.
func (k *carelessWorker) releaseBatches(ctx context.Context, _ func()) error {
	return k.consume(ctx, 0, func(records []*kgo.Record) bool {
		fails := slices.ContainsFunc(records, isBadChore)
		for _, r := range records {
			if fails {
				r.Ack(kgo.AckRelease)
			} else {
				k.accept(r)
			}
		}
		return true
	})
}

func (k *carelessWorker) accept(r *kgo.Record) {
	k.handled.Store(string(r.Value), true)
	r.Ack(kgo.AckAccept)
}

// takeAFew closes after a few jobs. A bad one crashes it, with or without an orderly close.
func (k *carelessWorker) takeAFew(ctx context.Context, crash func()) error {
	left := 1 + k.random.IntN(8)
	return k.consume(ctx, 1, func(records []*kgo.Record) bool {
		if isBadChore(records[0]) {
			if k.random.IntN(2) == 0 {
				crash()
			}
			return false
		}
		k.accept(records[0])
		left--
		return left > 0
	})
}

// runHandlers is a Go worker that is soon shut down, unless a bad job crashes it first.
func (k *carelessWorker) runHandlers(ctx context.Context, crash func()) error {
	c, err := client.New(client.Config{Brokers: k.work.brokers, HTTP: k.work.httpAddresses, Dial: k.dialer(ctx)})
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, time.Duration(1+k.random.IntN(20))*time.Second)
	defer cancel()
	config := client.WorkerConfig{Topic: choreTopic, DrainTimeout: 100 * time.Millisecond}
	return c.Queue(k.queue).Work(ctx, config, func(ctx context.Context, m *client.Message) error {
		if err := sleep.For(ctx, time.Duration(m.Offset)*200*time.Millisecond); err != nil {
			return err
		}
		if string(m.Value) == badChore {
			crash()
			return errors.New("crashed")
		}
		k.handled.Store(string(m.Value), true)
		return nil
	})
}
