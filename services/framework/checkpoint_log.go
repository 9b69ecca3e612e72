package framework

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/retry"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/oncall"
	"github.com/stela-db/stela/services/framework/internal/progress"
)

func (d *Definition) checkpointTopic() string {
	return cmp.Or(d.CheckpointTopic, checkpoints.TopicOf(d.StoredName()))
}

// A sharedLog keeps a checkpoints.Log up to date with its topic, and writes to that topic.
type sharedLog struct {
	*env
	*checkpoints.Log
	topics  *topicView
	folded  *progress.Position
	inquiry *oncall.Inquiry

	producer *client.Producer   // nil if the topic cannot be read; set by open
	read     *progress.Position // in the topic; set by open
	denied   atomic.Bool        // the topic cannot be read, or cannot be written
	added    []reaction         // as declared at the start, even if that could not be written
}

// open creates and reads the checkpoint topic. A service whose user may not do that goes
// on with the checkpoints in its directory.
func (l *sharedLog) open(ctx context.Context) error {
	return retry.Forever(ctx, retryBackoff, func() (bool, error) {
		err := l.load(ctx)
		switch {
		case err == nil:
			l.producer, err = l.client.Producer(client.ProducerConfig{})
			return true, err
		case client.IsDenied(err):
			l.keepLocal(err)
			return true, nil
		case ctx.Err() == nil && !client.IsUnknownTopic(err):
			l.logger.Warn("checkpoints cannot be read yet", "service", l.definition.Name, "error", err)
		}
		return false, err
	})
}

func (l *sharedLog) load(ctx context.Context) error {
	topic := l.definition.checkpointTopic()
	ids, err := l.client.TopicIDs(ctx, topic)
	if err == nil && ids[topic] == "" { // Using an existing topic needs no permission to create it.
		err = l.client.CreateTopics(ctx, client.Topic{Name: topic, Partitions: 1, Configs: map[string]string{"cleanup.policy": "compact"}})
	}
	if err == nil {
		var end client.Offsets
		end, err = l.Load(ctx, l.client, topic)
		l.read = progress.NewPosition(end)
	}
	if err == nil {
		_, err = l.topics.awaitIDs(ctx, []string{topic})
	}
	return err
}

func (l *sharedLog) keepLocal(cause error) {
	if !l.denied.Swap(true) {
		l.notices.warn(cause, "checkpoints and drops are not shared with other instances: allow the service's user Create, Read and Write on topic %s, and restart", l.definition.checkpointTopic())
	}
}

// follow reads new records of the checkpoint topic until ctx ends.
func (l *sharedLog) follow(ctx context.Context) error {
	from, _ := l.read.Current()
	err := l.topics.poll(ctx, from, 0, func(records []client.Record) error {
		for i := range records {
			l.Apply(&records[i])
			l.inquiry.Hear(&records[i])
		}
		l.read.Advance(records)
		return nil
	})
	if errors.Is(err, client.ErrOutOfRange) {
		return recreated(l.definition.checkpointTopic())
	}
	return err
}

// awaitEnd waits until all that the checkpoint topic has now was read.
func (l *sharedLog) awaitEnd(ctx context.Context) error {
	if l.producer == nil {
		return nil
	}
	end, err := l.topics.awaitEndOffsets(ctx, []string{l.definition.checkpointTopic()}, nil)
	if err != nil {
		return err
	}
	return l.read.AwaitOffsets(ctx, end)
}

// publish writes entries to the checkpoint topic, if the service may. Unlike Producer.Produce it
// returns as soon as ctx ends.
func (l *sharedLog) publish(ctx context.Context, entries []checkpoints.Entry) error {
	if l.denied.Load() {
		return nil
	}
	results := make(chan error, len(entries))
	for _, entry := range entries {
		if entry.Checkpoint != nil || entry.Added != nil {
			folded, _ := l.folded.Current()
			entry.Basis = &checkpoints.Basis{Cluster: l.topics.clusterID, Decided: folded.Offset(l.definition.Topic, entry.Partition)}
			if entry.Checkpoint != nil {
				entry.Events = new(l.length(folded).Events)
			}
		}
		record, err := entry.Record(l.definition.checkpointTopic())
		if err != nil {
			return err
		}
		l.producer.ProduceAsync(ctx, record, func(_ *client.Record, err error) { results <- err })
	}
	for range entries {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case err := <-results:
			if client.IsDenied(err) {
				l.keepLocal(err)
			} else if err != nil {
				return err
			}
		}
	}
	return nil
}

// awaitPublished repeats publish until it succeeds or ctx ends.
func (l *sharedLog) awaitPublished(ctx context.Context, entries []checkpoints.Entry) error {
	return retry.Forever(ctx, publishPeriod, func() (bool, error) {
		err := l.publish(ctx, entries)
		if err != nil && ctx.Err() == nil {
			l.logger.Warn("checkpoints cannot be written yet", "service", l.definition.Name, "error", err)
		}
		return false, err
	})
}

// lossHint says how to make a service repeat the decisions that the log has lost.
func (d *Definition) lossHint() string {
	if len(d.Inputs) == 0 {
		return ""
	}
	return ", and after a loss of events also the topic " + d.checkpointTopic()
}
