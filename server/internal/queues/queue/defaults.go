package queue

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/stela-db/stela/internal/shell"
	"github.com/stela-db/stela/server/internal/cluster/meta"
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

func (d *Declaration) isOn(name string) bool { return strings.EqualFold(d.Value(name), "true") }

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

// NeedsAlterConfigs reports whether the declaration does more to the configs than decline defaults that the
// group does not have. Any worker may do that, and repeat it at each start.
func (d *Declaration) NeedsAlterConfigs() bool {
	o := &d.Before.Options
	waivers := map[string]struct {
		value   string
		applies bool
	}{
		meta.KeyBackoff:         {"0", o.Backoff == 0},
		meta.KeyDeadLetterTopic: {"", o.DeadLetterTopic == ""},
		meta.KeyDelays:          {"false", !o.Delays},
		meta.KeyHoldRetention:   {"false", !o.HoldsRetention},
		meta.KeyIsolation:       {"read_uncommitted", !o.ReadCommitted},
	}
	for name := range d.Configs {
		if waiver := waivers[name]; !waiver.applies || !strings.EqualFold(d.Value(name), waiver.value) {
			return true
		}
	}
	return false
}

// AddDefaults makes a new queue back off, obey delays, skip aborted transactions and keep its jobs, both the waiting
// and the failed ones. It returns an error if the caller may not create that queue, and otherwise reports
// whether it has chosen a dead-letter topic, which may not exist yet.
func (s *Service) AddDefaults(by Caller, d *Declaration) (choseTopic bool, err error) {
	view, asksMore := s.broker.View(), d.NeedsAlterConfigs()
	backoff := defaultBackoffMs
	if most, err := strconv.Atoi(d.Value(meta.KeyMaxBackoff)); err == nil {
		backoff = min(backoff, most)
	}
	defaults := map[string]string{meta.KeyBackoff: strconv.Itoa(backoff), meta.KeyDelays: "true", meta.KeyIsolation: "read_committed"}
	// A topic that removes nothing may get a retention later, so the queue does without the hold only if it has to.
	needsHold := slices.ContainsFunc(d.Topics, func(t *meta.Topic) bool { return t.Options.RemovesRecords() })
	isBarred := slices.ContainsFunc(d.Topics, func(t *meta.Topic) bool { return !s.mayHold(by, t) })
	if needsHold || !isBarred {
		defaults[meta.KeyHoldRetention] = "true"
	}
	for name, value := range defaults {
		if d.isOpen(name) {
			d.Configs[name] = &value
		}
	}
	if choseTopic = d.isOpen(meta.KeyDeadLetterTopic); choseTopic {
		// A copy would outlive an erasure or a tombstone, and such topics take none back in a redrive.
		copies := !slices.ContainsFunc(d.Topics, func(t *meta.Topic) bool { return t.Options.EventStore || t.Options.Compact })
		if copies && d.isOpen(meta.KeyDeadLetterCopy) && d.isOpen(meta.KeyCopyErasable) {
			d.Configs[meta.KeyCopyErasable] = new("false") // Such a topic may be added or converted later.
		}
		d.SetDeadLetters(view.DefaultDeadLetterTopic(d.Name), copies)
	}
	if err = s.checkCreator(by, d, asksMore); err == nil && choseTopic {
		err = s.checkUnused(d, d.Value(meta.KeyDeadLetterTopic))
	}
	return choseTopic, err
}

// MissingDefaults returns a warning for each way in which the queue loses jobs although the declaration has not asked
// for that. A queue keeps its configs, so a worker that no longer declines a default does not get it.
// A declaration without topics does not come from a worker, and gets no warning.
func (d *Declaration) MissingDefaults(view *meta.View) (warnings []string) {
	o, alter := &d.Before.Options, "stela queue alter "+shell.Argument(d.Name)
	if _, named := d.Configs[meta.KeyDeadLetterTopic]; !named && o.DeadLetterTopic == "" && len(d.Topics) > 0 {
		warnings = append(warnings, fmt.Sprintf("the queue drops failed jobs; to keep them, run '%s --dead-letters %s'", alter, view.DefaultDeadLetterTopic(d.Name)))
	}
	for _, t := range d.Topics {
		if _, named := d.Configs[meta.KeyHoldRetention]; !named && !o.HoldsRetention && t.Options.RemovesRecords() {
			warnings = append(warnings, fmt.Sprintf("topic %s removes old jobs even if they are not settled; to keep them, run '%s --hold-retention'", t.Name, alter))
		}
	}
	return warnings
}

// checkUnused returns an error if a queue cannot have a dead-letter topic that it has not asked for.
func (s *Service) checkUnused(d *Declaration, name string) error {
	view := s.broker.View()
	isConsumed := slices.ContainsFunc(d.Topics, func(t *meta.Topic) bool { return t.Name == name })
	if view.TopicByName(name) != nil && (isConsumed || s.isShared(d.Name, name) || view.CheckDeadLetterTopic(name) != nil) {
		return fmt.Errorf(`topic %s has another use; name a topic for the queue's dead letters (--dead-letters), or set %s="" to drop failed jobs: %w`,
			name, meta.KeyDeadLetterTopic, meta.ErrInvalidConfig)
	}
	return nil
}
