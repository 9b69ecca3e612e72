package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

const (
	// numberBytes at the start of a message hold its number.
	numberBytes = 8
	// stallTimeout is how long a pass may go without a new delivery before it fails.
	stallTimeout = time.Minute
	// consumerTag names a worker on its channel.
	consumerTag = "worker"
)

// measure warms the queues up and runs the workload.
func (r *rabbit) measure(ctx context.Context, w workload, output *events) error {
	// The warm-up is sized for a JVM. Erlang compiles its code when it loads it, and needs less.
	if _, err := r.runPass(ctx, w, w.Warm, w.Limit/4); err != nil {
		return fmt.Errorf("warm up: %w", err)
	}
	if err := output.write(event{Event: eventBegin}); err != nil {
		return err
	}
	began := time.Now()
	done, err := r.runPass(ctx, w, w.Records, w.Limit)
	if err != nil {
		return err
	}
	return output.write(event{Event: eventEnd, Seconds: time.Since(began).Seconds(), Records: done, Bytes: done * int64(w.RecordBytes)})
}

// A pass sends messages through the queues.
type pass struct {
	*rabbit
	size     int
	deadline time.Time // after which no message is sent; zero for none

	next      atomic.Int64  // the number of the next message
	confirmed atomic.Int64  // messages that the queues have stored
	seen      []atomic.Bool // by number, so that a duplicate cannot make up for a lost message
	delivered atomic.Int64  // different messages
	finished  chan struct{} // closed when every message is delivered
}

// runPass runs one publisher per queue and the workers, until every message that was sent is
// delivered and acknowledged. It returns their number. Each client connects to its queue's leader.
func (r *rabbit) runPass(ctx context.Context, w workload, messages int64, limit time.Duration) (int64, error) {
	p := &pass{rabbit: r, size: w.RecordBytes, seen: make([]atomic.Bool, messages), finished: make(chan struct{})}
	if limit > 0 {
		p.deadline = time.Now().Add(limit)
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var publishers, workers sync.WaitGroup
	start := func(group *sync.WaitGroup, i int, client func(context.Context, *amqp.Channel, string) error) {
		group.Go(func() {
			err := r.withChannel(i%w.Nodes, func(channel *amqp.Channel) error { return client(ctx, channel, queueName(i)) })
			if err != nil {
				fail(err)
			}
		})
	}
	for i := range w.Clients {
		start(&workers, i%r.queues, p.work)
	}
	for i := range r.queues {
		start(&publishers, i, p.publish)
	}
	publishers.Wait()
	poll := time.NewTicker(time.Millisecond)
	defer poll.Stop()
	for last, since := int64(0), time.Now(); ctx.Err() == nil && last < p.confirmed.Load(); <-poll.C {
		if count := p.delivered.Load(); count > last {
			last, since = count, time.Now()
		} else if time.Since(since) > stallTimeout {
			fail(fmt.Errorf("only %d of %d messages were delivered", count, p.confirmed.Load()))
		}
	}
	close(p.finished)
	workers.Wait()
	return p.confirmed.Load(), context.Cause(ctx)
}

// publish sends persistent messages, with up to a window of them unconfirmed.
func (p *pass) publish(ctx context.Context, channel *amqp.Channel, name string) error {
	if err := channel.Confirm(false); err != nil {
		return fmt.Errorf("ask for confirms: %w", err)
	}
	confirms := channel.NotifyPublish(make(chan amqp.Confirmation, p.window))
	body := make([]byte, p.size)
	for open, more := 0, true; more || open > 0; {
		if more && open < p.window {
			number := p.next.Add(1) - 1
			if more = number < int64(len(p.seen)) && (p.deadline.IsZero() || time.Now().Before(p.deadline)); !more {
				continue
			}
			binary.BigEndian.PutUint64(body, uint64(number))
			if err := channel.PublishWithContext(ctx, "", name, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body}); err != nil {
				return fmt.Errorf("publish to %s: %w", name, err)
			}
			open++
			continue
		}
		select {
		case confirm := <-confirms:
			if !confirm.Ack {
				return fmt.Errorf("queue %s did not confirm a message", name)
			}
			open--
			p.confirmed.Add(1)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// work consumes messages, and acknowledges half of its prefetch at a time.
func (p *pass) work(ctx context.Context, channel *amqp.Channel, name string) error {
	if err := channel.Qos(p.prefetch, 0, false); err != nil {
		return fmt.Errorf("set the prefetch: %w", err)
	}
	deliveries, err := channel.Consume(name, consumerTag, false, false, false, false, nil)
	if err != nil {
		return fmt.Errorf("consume from %s: %w", name, err)
	}
	var last, acknowledged uint64 // delivery tags, which count from 1
	for {
		select {
		case delivery, ok := <-deliveries:
			if !ok {
				return fmt.Errorf("queue %s closed a worker's channel", name)
			}
			if !p.seen[binary.BigEndian.Uint64(delivery.Body)].Swap(true) {
				p.delivered.Add(1)
			}
			if last = delivery.DeliveryTag; 2*(last-acknowledged) >= uint64(p.prefetch) {
				if err := channel.Ack(last, true); err != nil {
					return fmt.Errorf("acknowledge to %s: %w", name, err)
				}
				acknowledged = last
			}
		case <-p.finished:
			if last > acknowledged {
				err = channel.Ack(last, true)
			}
			// AMQP does not confirm acknowledgements. It does confirm the cancellation, which
			// follows them through the queue's log.
			return errors.Join(err, channel.Cancel(consumerTag, false))
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
