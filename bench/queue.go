package bench

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/internal/sleep"
)

const (
	// shareStateTopic is where Kafka's share coordinator stores acknowledgements.
	shareStateTopic = "__share_group_state"
	// joinMessages are sent at a time while the workers join. They reach every partition.
	joinMessages = 2_000
)

// A queue is a topic with a producer and a share group.
type queue struct {
	*workers
	producer *producer
	sent     int64 // messages in the topic
}

// withQueue calls use once the workers of a new topic have their partitions and are warmed up.
func (r *run) withQueue(ctx context.Context, c *Cluster, topic string, use func(*queue) error) error {
	p, err := newProducer(c, topic, r.config)
	if err != nil {
		return err
	}
	defer p.Close()
	w, err := startWorkers(ctx, c, topic, r.config.Clients)
	if err != nil {
		return err
	}
	defer w.Close()
	// createTopic has written one record to each partition.
	q := &queue{workers: w, producer: p, sent: int64(r.config.Partitions)}
	r.reportProgress("join", 0)
	// A worker learns of its partitions with a heartbeat, which may take seconds.
	for start := time.Now(); w.served.Load() < int64(r.config.Clients); {
		if time.Since(start) > stallTimeout {
			return fmt.Errorf("only %d of %d workers received a message", w.served.Load(), r.config.Clients)
		}
		if err := q.pass(ctx, joinMessages); err != nil {
			return err
		}
		if err := sleep.For(ctx, 10*pollInterval); err != nil {
			return err
		}
	}
	if err := r.configureShareState(ctx, c); err != nil {
		return fmt.Errorf("configure topic %s: %w", shareStateTopic, err)
	}
	r.reportProgress("warm up", 0)
	if err := q.pass(ctx, r.config.Warm); err != nil {
		return err
	}
	return use(q)
}

// configureShareState makes Kafka sync acknowledgements if and only if the peer syncs records.
// Kafka creates the topic for the first share group, and both peers use the same processes.
func (r *run) configureShareState(ctx context.Context, c *Cluster) error {
	if isStela(r.peer.System) {
		return nil
	}
	cl, err := connect(c)
	if err != nil {
		return err
	}
	defer cl.Close()
	change := kadm.AlterConfig{Op: kadm.DeleteConfig, Name: flushMessages}
	if value, ok := r.peer.TopicConfigs[flushMessages]; ok {
		change.Op, change.Value = kadm.SetConfig, &value
	}
	responses, err := kadm.NewClient(cl).AlterTopicConfigs(ctx, []kadm.AlterConfig{change}, shareStateTopic)
	if err != nil {
		return err
	}
	_, err = responses.On(shareStateTopic, func(response *kadm.AlterConfigsResponse) error { return response.Err })
	return err
}

// send adds messages to the queue without measuring them.
func (q *queue) send(ctx context.Context, messages int64) error {
	q.sent += messages
	return q.producer.Warm(ctx, messages)
}

// pass sends messages and waits until the queue is empty.
func (q *queue) pass(ctx context.Context, messages int64) error {
	if err := q.send(ctx, messages); err != nil {
		return err
	}
	return q.awaitEmpty(ctx)
}

// awaitEmpty waits until every message is delivered and its acknowledgement is confirmed.
func (q *queue) awaitEmpty(ctx context.Context) error {
	if err := q.await(ctx, q.sent); err != nil {
		return err
	}
	if err := q.confirm(ctx); err != nil {
		return err
	}
	return q.awaitSettled(ctx, q.sent)
}

// workQueue measures a producer and workers that run at the same time, from the first message to
// the confirmation of the last acknowledgement.
func (r *run) workQueue(ctx context.Context) error {
	if err := r.checkSpace(r.config); err != nil {
		return err
	}
	return r.withTopic(ctx, nil, func(c *Cluster, topic string) error {
		return r.withQueue(ctx, c, topic, func(q *queue) error {
			f, err := r.measure(ctx, c, func(m *meter) error {
				// The producer has its own meter, because a message counts only when it is done.
				produced := newMeter(r.kernel, subject{})
				err := q.producer.Run(ctx, produced, func(sent int64) { r.reportProgress("measure", float64(sent)/float64(r.config.Records)) })
				if err != nil {
					return err
				}
				if failed := produced.errors.Load(); failed > 0 {
					return fmt.Errorf("%d messages could not be sent", failed)
				}
				q.sent += produced.records.Load()
				m.records.Store(produced.records.Load())
				m.bytes.Store(produced.bytes.Load())
				return q.awaitEmpty(ctx)
			})
			if err != nil {
				return err
			}
			f.timeline = nil // It would show all messages arriving at once.
			return r.report(f)
		})
	})
}
