package queue

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/stela-db/stela/server/access"
	"github.com/stela-db/stela/server/meta"
)

// defaultBackoffMs spreads five attempts over 15 seconds, which outlasts the restart of a database.
const defaultBackoffMs = 1000

// A Declaration is a request that creates or changes a queue on purpose. A share group that a Kafka
// client starts has none, and so keeps Kafka's defaults.
type Declaration struct {
	Name    string
	Before  *meta.Group
	Topics  []*meta.Topic
	Configs map[string]*string // A nil value removes its config.

	// Warnings say which defaults the queue does not get, and what to do about it.
	Warnings []string
}

// Value returns what is set for a config after the declaration, or "".
func (d *Declaration) Value(name string) string {
	value, named := d.Configs[name]
	if !named {
		return strings.TrimSpace(d.Before.Configs[name])
	}
	if value == nil {
		return ""
	}
	return strings.TrimSpace(*value)
}

// isOpen reports whether neither the request nor an earlier one has decided on a config.
func (d *Declaration) isOpen(name string) bool {
	_, named := d.Configs[name]
	_, set := d.Before.Configs[name]
	return !named && !set
}

// SetDeadLetters names the dead-letter topic. Workers repeat that at each start, so it turns copies on
// only with a new topic, and never against a config that is set.
func (d *Declaration) SetDeadLetters(topic string, copies bool) {
	d.Configs[meta.KeyDeadLetterTopic] = &topic
	if copies && topic != d.Before.Options.DeadLetterTopic && d.isOpen(meta.KeyDeadLetterCopy) {
		d.Configs[meta.KeyDeadLetterCopy] = new("true")
	}
}

// AddDefaults makes a new queue back off, obey delays and keep its failed jobs, as far as the caller
// could ask for that. It reports whether it has chosen a dead-letter topic, which may not exist yet.
func (s *Service) AddDefaults(by Caller, d *Declaration) bool {
	if d.isOpen(meta.KeyBackoff) { // It concerns only the queue's own workers, so it needs no permission.
		backoff := defaultBackoffMs
		if most, err := strconv.Atoi(d.Value(meta.KeyMaxBackoff)); err == nil {
			backoff = min(backoff, most)
		}
		d.Configs[meta.KeyBackoff] = new(strconv.Itoa(backoff))
	}
	if d.isOpen(meta.KeyDelays) {
		if cause := s.againstDelays(by, d); cause != "" {
			d.Warnings = append(d.Warnings, "the new queue delivers delayed jobs at once, because "+cause+"; see 'stela queue alter --delays'")
		} else {
			d.Configs[meta.KeyDelays] = new("true")
		}
	}
	if !d.isOpen(meta.KeyDeadLetterTopic) {
		return false
	}
	topic := s.broker.View().DefaultDeadLetterTopic(d.Name)
	if cause := s.againstDeadLetters(by, d, topic); cause != "" {
		d.Warnings = append(d.Warnings, "the new queue drops the jobs that it gives up, because "+cause+"; keep them with 'stela queue alter --dead-letters TOPIC'")
		return false
	}
	// A copy would outlive an erasure or a tombstone, and such topics take none back in a redrive.
	copies := !slices.ContainsFunc(d.Topics, func(t *meta.Topic) bool { return t.Options.EventStore || t.Options.Compact })
	if copies && d.isOpen(meta.KeyDeadLetterCopy) && d.isOpen(meta.KeyCopyErasable) && s.broker.View().Supports(meta.SelectiveCopies) {
		d.Configs[meta.KeyCopyErasable] = new("false") // Such a topic may be added or converted later.
	}
	d.SetDeadLetters(topic, copies)
	return true
}

// againstDelays returns why a new queue does not obey delays, which makes its topics check them.
func (s *Service) againstDelays(by Caller, d *Declaration) string {
	if !s.allows(by, access.AlterConfigs, groupNamed(d.Name)) {
		return "you lack AlterConfigs on its group"
	}
	for _, t := range d.Topics {
		if s.mayRestrict(by, t) && t.Options.Delays && !t.Options.DelaysExpire && !strings.EqualFold(d.Value(meta.KeyHoldRetention), "true") {
			return fmt.Sprintf("without --hold-retention it would limit the delays of topic %s to the retention", t.Name)
		}
	}
	return ""
}

// againstDeadLetters returns why a new queue cannot have a dead-letter topic that it has not asked for.
func (s *Service) againstDeadLetters(by Caller, d *Declaration, name string) string {
	view := s.broker.View()
	topic := view.TopicByName(name)
	mayUse := s.access == nil || s.mayFill(by.Client, d.Name, name) && (topic != nil || s.mayCreate(by.Client, name))
	if !mayUse || !s.allows(by, access.AlterConfigs, groupNamed(d.Name)) || !s.allows(by, access.Read, topicNamed(name)) {
		return "dead letters need AlterConfigs on its group, and Read and Create on topic " + name
	}
	isConsumed := slices.ContainsFunc(d.Topics, func(t *meta.Topic) bool { return t.Name == name })
	if topic != nil && (isConsumed || s.isShared(d.Name, name) || view.CheckDeadLetterTopic(name) != nil) {
		return fmt.Sprintf("topic %s has another use", name)
	}
	return ""
}
