package queue

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/queues/delivery"
	"github.com/stela-db/stela/server/internal/security/access"
)

// For a queue with delays, a topic rejects some writes, and for one with order per key, new partitions. That
// changes the topic for all its users, so it takes AlterConfigs. Any other user's queue is only a guest there.

func (s *Service) mayRestrict(by Caller, topic *meta.Topic) bool {
	return s.allows(by, access.AlterConfigs, topicNamed(topic.Name))
}

// Adopt makes a declared queue restrict those of the named topics in which it is a guest, as far as the
// caller may. A heartbeat or a reset does not, because an administrator may only be looking into the queue.
func (s *Service) Adopt(ctx context.Context, by Caller, d *Declaration) error {
	g, change := s.broker.View().Group(d.Name), &meta.AlterQueue{Name: d.Name}
	for _, topic := range d.Topics {
		if g.Consumes(topic.ID) && !g.Restricts(topic.ID) && s.mayRestrict(by, topic) {
			change.Start = append(change.Start, meta.QueueStart{Topic: topic.ID, Adopt: true})
		}
	}
	if len(change.Start) == 0 {
		return nil
	}
	return s.alter(ctx, change)
}

// Warnings says how a topic can cost the queue jobs or their order.
// It reports each of these only once, because workers repeat their declarations.
func (d *Declaration) Warnings(g *meta.Group, topic *meta.Topic) (warnings []string) {
	isNew, before := !d.Before.Consumes(topic.ID), &d.Before.Options
	if g.Restricts(topic.ID) {
		return nil
	}
	remedy := fmt.Sprintf("; to prevent that, run 'stela queue alter QUEUE --topic %[1]s' as a user with AlterConfigs on topic %[1]s", topic.Name)
	if g.Options.Delays && (isNew || !before.Delays) && g.Options.Expires(&topic.Options) && !topic.Options.Delays {
		warnings = append(warnings, "a job that is delayed beyond the retention will expire before it is due"+remedy)
	}
	if g.Options.KeyOrder && (isNew || !before.KeyOrder) && !topic.Options.EventStore {
		warnings = append(warnings, "new partitions would break the order of the messages that wait"+remedy)
	}
	return warnings
}

// NameFor names a queue that restricts a topic, if the caller may know of the queue or may alter the topic.
func (s *Service) NameFor(by Caller, queue string, topic *meta.Topic) string {
	if s.allows(by, access.Describe, groupNamed(queue)) || s.allows(by, access.Alter, topicNamed(topic.Name)) || s.mayRestrict(by, topic) {
		return fmt.Sprintf("queue %q", queue)
	}
	return "a queue"
}

// DelayNote returns what to append to a write's error if the topic has rejected a delay, and otherwise "".
// The leader cannot add it, because it does not know the client, and only the error's text comes back from it.
func (s *Service) DelayNote(by Caller, topicName string, err error) string {
	if !errors.Is(err, apierr.ErrInvalidRecord) || !strings.Contains(err.Error(), delivery.BadDelay) {
		return ""
	}
	view := s.broker.View()
	topic := view.TopicByName(topicName)
	if topic == nil || !topic.Options.Delays {
		return ""
	}
	return fmt.Sprintf(" (the topic checks delays for %s)", s.NameFor(by, view.DelayingQueue(topic.ID), topic))
}
