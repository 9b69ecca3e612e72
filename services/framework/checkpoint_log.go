package framework

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
)

var notInTopicName = regexp.MustCompile(`[^a-zA-Z0-9._-]`)

func (d *Definition) checkpointTopic() string {
	return cmp.Or(d.CheckpointTopic, notInTopicName.ReplaceAllString(d.Name, "-")+"-checkpoints")
}

// A logEntry is the value of a record in the checkpoint topic.
type logEntry struct {
	Partition  int32             `json:"partition,omitempty"`
	Checkpoint *checkpoint       `json:"checkpoint,omitempty"`
	Drop       *drop             `json:"drop,omitempty"`
	Added      *addedCheckpoint  `json:"added,omitempty"`
	Reaction   *declaredReaction `json:"reaction,omitempty"`
	Event      *declaredEvent    `json:"event,omitempty"`
	Routes     *announcedRoutes  `json:"routes,omitempty"`
	Rollout    *rollout          `json:"rollout,omitempty"`
	Length     *topicLength      `json:"length,omitempty"`
	// Events is the length of the service's topic at a Checkpoint. Earlier releases leave it out.
	Events *int64 `json:"events,omitempty"`
}

// An addedCheckpoint is that of an added reaction.
type addedCheckpoint struct {
	reaction
	checkpoint
}

func (e logEntry) key() []byte {
	switch d := e.Drop; {
	case d != nil:
		return fmt.Appendf(nil, "drop/%s/%d/%d/%d", d.TopicID, d.Partition, d.Offset, d.InputTime)
	case e.Added != nil:
		return fmt.Appendf(nil, "checkpoint/%d/%s", e.Partition, e.Added.reaction)
	case e.Reaction != nil:
		return fmt.Appendf(nil, "reaction/%s", e.Reaction.reaction)
	case e.Event != nil:
		return fmt.Appendf(nil, "event/%s", e.Event.Type)
	case e.Routes != nil:
		return []byte("routes")
	case e.Length != nil:
		return []byte("length")
	case e.Rollout != nil:
		return []byte("rollout")
	}
	return fmt.Appendf(nil, "checkpoint/%d", e.Partition)
}

// A checkpointLog is the content of the compacted topic that the instances of a service share.
type checkpointLog struct {
	producer *client.Producer // nil if the topic cannot be read
	read     *foldPosition
	denied   atomic.Bool  // the topic cannot be read, or cannot be written
	dropped  atomic.Int64 // the size of drops
	routes   atomic.Pointer[announcedRoutes]
	rollout  atomic.Pointer[rollout]

	mu          sync.Mutex // guards all below
	checkpoints map[track]checkpoint
	seen        map[int32]time.Time // when each checkpoint was read
	drops       map[drop]bool
	reactions   map[reaction]declaredReaction
	events      map[string]declaredEvent
	lengths     map[string]int64 // the highest Events, by the id of each topic that a checkpoint names
	length      topicLength      // the newest one
}

func newCheckpointLog() *checkpointLog {
	return &checkpointLog{
		checkpoints: map[track]checkpoint{}, seen: map[int32]time.Time{}, drops: map[drop]bool{},
		reactions: map[reaction]declaredReaction{}, events: map[string]declaredEvent{}, lengths: map[string]int64{},
	}
}

// apply adds a record. It skips one that it does not understand, which only repeats work.
func (l *checkpointLog) apply(r *client.Record) {
	var entry logEntry
	if json.Unmarshal(r.Value, &entry) != nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if entry.Checkpoint != nil {
		l.checkpoints[track{partition: entry.Partition}], l.seen[entry.Partition] = *entry.Checkpoint, time.Now()
		for _, id := range entry.Checkpoint.TopicIDs {
			l.lengths[id] = max(l.lengths[id], *cmp.Or(entry.Events, new(int64(1))))
		}
	}
	if entry.Length != nil {
		l.length, l.lengths[entry.Length.ID] = *entry.Length, max(l.lengths[entry.Length.ID], entry.Length.Events)
	}
	if added := entry.Added; added != nil {
		l.checkpoints[track{entry.Partition, added.reaction}] = added.checkpoint
	}
	if entry.Reaction != nil {
		l.reactions[entry.Reaction.reaction] = *entry.Reaction
	}
	if entry.Event != nil {
		l.events[entry.Event.Type] = *entry.Event
	}
	if entry.Routes != nil {
		l.routes.Store(entry.Routes)
	}
	if entry.Rollout != nil {
		l.rollout.Store(entry.Rollout)
	}
	if entry.Drop != nil {
		l.drops[*entry.Drop] = true
		l.dropped.Store(int64(len(l.drops)))
	}
}

func (l *checkpointLog) checkpoint(t track) (checkpoint, time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.checkpoints[t], l.seen[t.partition]
}

// load reads the topic up to its end.
func (l *checkpointLog) load(ctx context.Context, source Source, topic string) (err error) {
	request := client.ReplayRequest{Visit: func(r client.Record) error { l.apply(&r); return nil }}
	if log, online := source.(*client.Client); online {
		if request.From, err = log.StartOffsets(ctx, topic); err != nil {
			return err
		}
	}
	if request.To, err = endOffsets(ctx, source, topic); err != nil {
		return err
	}
	l.read = newPosition(request.To)
	return source.Replay(ctx, request)
}

// openCheckpoints creates and reads the checkpoint topic. A service whose user may not do that goes
// on with the checkpoints in its directory.
func (s *session) openCheckpoints(ctx context.Context) error {
	for {
		err := s.loadCheckpoints(ctx)
		switch {
		case err == nil:
			s.shared.producer, err = s.client.Producer(client.ProducerConfig{})
			return err
		case client.IsDenied(err):
			s.keepCheckpointsLocal(err)
			return nil
		case ctx.Err() == nil && !client.IsUnknownTopic(err):
			s.logger.Warn("checkpoints cannot be read yet", "service", s.definition.Name, "error", err)
		}
		if err := sleep(ctx, retryBackoff); err != nil {
			return err
		}
	}
}

func (s *session) loadCheckpoints(ctx context.Context) error {
	topic := s.definition.checkpointTopic()
	ids, err := s.client.TopicIDs(ctx, topic)
	if err == nil && ids[topic] == "" { // Using an existing topic needs no permission to create it.
		err = s.client.CreateTopics(ctx, client.Topic{Name: topic, Partitions: 1, Configs: map[string]string{"cleanup.policy": "compact"}})
	}
	if err == nil {
		err = s.shared.load(ctx, s.client, topic)
	}
	if err == nil {
		_, err = s.awaitTopicIDs(ctx, []string{topic})
	}
	return err
}

func (s *session) keepCheckpointsLocal(cause error) {
	if !s.shared.denied.Swap(true) {
		s.warn(cause, "checkpoints and drops are not shared with other instances: allow the service's user Create, Read and Write on topic %s, and restart", s.definition.checkpointTopic())
	}
}

// warn logs a limitation and keeps it for the status.
func (s *session) warn(cause error, format string, args ...any) {
	detail := fmt.Sprintf(format, args...)
	s.warning.Store(&detail)
	s.logger.Warn("instances cannot share their work", "service", s.definition.Name, "detail", detail, "error", cause)
}

// followCheckpoints reads new records of the checkpoint topic until ctx ends.
func (s *session) followCheckpoints(ctx context.Context) error {
	from, _ := s.shared.read.current()
	reader, err := s.reader(ctx, from)
	if err != nil {
		return err
	}
	defer reader.Close()
	err = s.poll(ctx, reader, 0, func(records []client.Record) error {
		for i := range records {
			s.shared.apply(&records[i])
		}
		s.shared.read.advance(records)
		return nil
	})
	if errors.Is(err, client.ErrOutOfRange) {
		return errTopicRecreated
	}
	return err
}

// awaitCheckpoints waits until all that the checkpoint topic has now was read.
func (s *session) awaitCheckpoints(ctx context.Context) error {
	if s.shared.producer == nil {
		return nil
	}
	end, err := s.awaitEndOffsets(ctx, []string{s.definition.checkpointTopic()}, nil)
	if err != nil {
		return err
	}
	return s.shared.read.awaitOffsets(ctx, end)
}

// publish writes entries to the checkpoint topic, if the service may. Unlike Producer.Produce it
// returns as soon as ctx ends.
func (s *session) publish(ctx context.Context, entries []logEntry) error {
	if s.shared.denied.Load() {
		return nil
	}
	results := make(chan error, len(entries))
	for _, entry := range entries {
		if entry.Checkpoint != nil {
			folded, _ := s.folded.current()
			entry.Events = new(s.ownEvents(folded))
		}
		value, err := json.Marshal(entry)
		if err != nil {
			return err
		}
		record := &client.Record{Topic: s.definition.checkpointTopic(), Key: entry.key(), Value: value}
		s.shared.producer.ProduceAsync(ctx, record, func(_ *client.Record, err error) { results <- err })
	}
	for range entries {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case err := <-results:
			if client.IsDenied(err) {
				s.keepCheckpointsLocal(err)
			} else if err != nil {
				return err
			}
		}
	}
	return nil
}

// awaitPublished repeats publish until it succeeds or ctx ends.
func (s *session) awaitPublished(ctx context.Context, entries []logEntry) error {
	for err := s.publish(ctx, entries); err != nil; err = s.publish(ctx, entries) {
		if err := sleep(ctx, publishPeriod); err != nil {
			return err
		}
		s.logger.Warn("checkpoints cannot be written yet", "service", s.definition.Name, "error", err)
	}
	return nil
}

// lossHint says how to make a service repeat the decisions that the log has lost.
func (d *Definition) lossHint(loss string) string {
	if len(d.Inputs) == 0 {
		return ""
	}
	return ", and after " + loss + " also the topic " + d.checkpointTopic()
}
