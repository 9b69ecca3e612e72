package simtest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
)

// restartDuringDelay kills all nodes after a queue has passed a delayed job, and again while the queue is
// deleted. The workload's delays are so short that they rarely outlast an election.
func (d *drillRun) restartDuringDelay(ctx context.Context) error {
	const name = "delayed"
	c := d.run.work.stela()
	defer c.Close()
	err := c.CreateTopics(ctx, client.Topic{Name: name, Partitions: 1})
	declare := func(ctx context.Context) error {
		_, err := c.Queue(name).Declare(ctx, client.QueueConfig{Topics: []string{name}, Configs: map[string]string{"share.delays.enable": "true"}})
		return err
	}
	failure := declare(ctx)
	due := time.Now().Add(2 * time.Minute)
	if err := errors.Join(err, failure, d.run.work.withKafka(func(c *kgo.Client) error {
		delay := []kgo.RecordHeader{{Key: "deliver-at", Value: fmt.Append(nil, due.UnixMilli())}}
		return c.ProduceSync(ctx, &kgo.Record{Topic: name, Value: []byte("later"), Headers: delay}, &kgo.Record{Topic: name, Value: []byte("now")}).FirstErr()
	})); err != nil {
		return err
	}
	k := &webWorker{d.run.work.webClient(d.random), "/v1/topics/" + name + "/queues/" + name}
	defer k.close()
	if err := k.acceptOnly(ctx, 1); err != nil {
		return err
	}
	d.killAll()
	remove := func(ctx context.Context) error {
		if err := c.Queue(name).Delete(ctx); !client.IsUnknownQueue(err) { // An earlier attempt may have deleted it.
			return err
		}
		return nil
	}
	if err := errors.Join(d.settle(ctx), retryCall(ctx, remove)); err != nil {
		return err
	}
	d.killAll()
	if err := errors.Join(d.settle(ctx), retryCall(ctx, declare), k.acceptOnly(ctx, 0)); err != nil {
		return err
	}
	if early := time.Until(due); early > clockError {
		return fmt.Errorf("a job was delivered %v before it was due", early)
	}
	return nil
}

// acceptOnly waits for the next delivery, which must be the job at an offset.
func (k *webWorker) acceptOnly(ctx context.Context, offset int64) error {
	var deliveries []*jobDelivery
	if err := retry(ctx, func() error {
		if deliveries = k.receive(ctx); len(deliveries) == 0 {
			return fmt.Errorf("SKIPPED: the queue does not deliver offset %d", offset)
		}
		return nil
	}); err != nil {
		return err
	}
	first := deliveries[0]
	if len(deliveries) > 1 || first.at.offset != offset {
		return fmt.Errorf("the queue delivered %d jobs from offset %d, instead of offset %d", len(deliveries), first.at.offset, offset)
	}
	first.outcome = accept
	if k.acknowledge(ctx, deliveries); first.confirmed.IsZero() {
		return fmt.Errorf("the acceptance of offset %d was not confirmed", offset)
	}
	return nil
}
