package controller

import (
	"context"
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// A pendingCreation is a topic that is being created because clients asked for it.
type pendingCreation struct {
	done chan struct{} // closed when err is set
	err  error
}

// AutoCreate returns a topic, and creates it with the defaults if it does not exist. When Config does not allow that, the
// error is ErrUnknownTopicOrPartition; internal topics are always created. Callers that name the same topic share one request.
func (c *Controller) AutoCreate(ctx context.Context, name string) (*meta.Topic, error) {
	if topic := c.View().TopicByName(name); topic != nil {
		return topic, nil
	}
	if err := meta.CheckTopicName(name); err != nil {
		return nil, err
	}
	if !c.config.AutoCreate && !meta.IsInternal(name) {
		return nil, fmt.Errorf("topic %q: %w", name, c.NotFoundError(apierr.ErrUnknownTopicOrPartition))
	}
	c.mu.Lock()
	if c.ctx.Err() != nil {
		c.mu.Unlock()
		return nil, apierr.ErrShuttingDown
	}
	waiting := c.creating[name]
	if waiting == nil {
		waiting = &pendingCreation{done: make(chan struct{})}
		c.creating[name] = waiting
		c.running.Go(func() { c.create(name, waiting) }) // ends with the request, or at close
	}
	c.mu.Unlock()
	select {
	case <-waiting.done:
	case <-ctx.Done():
		return nil, fmt.Errorf("topic %q: %w", name, apierr.ErrTimedOut)
	}
	if waiting.err != nil {
		return nil, waiting.err
	}
	if topic := c.View().TopicByName(name); topic != nil {
		return topic, nil
	}
	return nil, fmt.Errorf("topic %q: %w", name, c.NotFoundError(apierr.ErrUnknownTopicOrPartition)) // deleted again, or not seen here yet
}

// create creates one topic for all who wait for it.
func (c *Controller) create(name string, waiting *pendingCreation) {
	topic := meta.CreateTopic{Name: name, Partitions: -1, ReplicationFactor: -1}
	if meta.IsInternal(name) {
		topic = meta.NewInternalTopic(name)
	}
	result, err := c.CreateTopics(c.ctx, &meta.CreateTopics{Topics: []meta.CreateTopic{topic}})
	if err == nil {
		err = result.Topics[0].Err
		if errors.Is(err, meta.ErrTopicExists) {
			err = nil
		}
	}
	c.mu.Lock()
	delete(c.creating, name)
	c.mu.Unlock()
	waiting.err = err
	close(waiting.done)
}
