package meta

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/stela-db/stela/server/internal/security/access"
)

// GroupOptions are a group's effective configs.
type GroupOptions struct {
	ConsumerSession, ConsumerHeartbeat time.Duration // 0 unless the group sets them

	ShareSession, ShareHeartbeat time.Duration
	Reset                        Reset
	LockDuration                 time.Duration
	MaxLocks, DeliveryLimit      int
	Backoff, MaxBackoff          time.Duration
	ReadCommitted, Renew         bool
	Delays, KeyOrder             bool
	EventTypes                   string // separated by commas; see Delivers
	HoldsRetention               bool
	SparesCompacted              bool   // see Copies
	CopiesEvents                 bool   // see Copies
	DeadLetterTopic              string // empty for none
	CopyDeadLetters              bool
	// Sponsor is the client that set the last two configs. The nodes store dead letters only while it
	// could copy the records itself. It is zero if that client was anonymous, or set them below feature level 6.
	Sponsor access.Client
}

// InternalEventType is the type of the records in which a service keeps its calls and timers. They are not
// events of its domain and may hold a call's request, so queues and readers of a topic must ask for them by name.
const InternalEventType = "stela.call.started"

// Delivers reports whether a queue wants records of a type. It gets those without one, because their type
// may be in the value, where only a worker can see it. It also gets the notices of erasures.
func (o *GroupOptions) Delivers(eventType []byte) bool {
	for wanted := range strings.SplitSeq(o.EventTypes, ",") {
		if strings.TrimSpace(wanted) == string(eventType) {
			return true
		}
	}
	return o.EventTypes == "" && string(eventType) != InternalEventType || len(eventType) == 0 || string(eventType) == "stela.stream.truncated"
}

// Copies reports whether the dead letters of a topic's records have copies of them. Copies of events outlive
// an erasure, so a queue has to ask for them.
func (o *GroupOptions) Copies(t *Topic) bool {
	if t.Options.EventStore {
		return o.CopyDeadLetters && o.CopiesEvents
	}
	return o.CopyDeadLetters && (!t.Options.Compact || !o.SparesCompacted)
}

// KeepsCopiesOf reports whether a queue has asked for copies of an event store's events, which an
// erasure therefore leaves in its dead letters.
func (g *Group) KeepsCopiesOf(t *Topic) bool {
	return t.Options.EventStore && g.Consumes(t.ID) && g.Options.DeadLetterTopic != "" && g.Options.Copies(t)
}

// checkEventTypes rejects what looks like a pattern or another separator, with which all events would be skipped.
func checkEventTypes(value string) error {
	if strings.ContainsAny(value, `*;|["`) {
		return errors.New("must be whole event types, separated by commas")
	}
	return nil
}

// A Sponsorship names the client that sets a group's dead-letter configs.
type Sponsorship struct {
	access.Client

	// Repeats says that the client may only repeat the present values, and then does not become the sponsor.
	Repeats bool
}

// groupOptions needs no update when a broker's configs are altered: the defaults that it takes from
// them can only be set at the start.
func (v *View) groupOptions(configs map[string]string) GroupOptions {
	value := func(name string) string {
		key := findKey(v.config.catalog.group, name)
		value, _ := v.topicValue(key, configs)
		if key.Check(value) != nil {
			return key.Default
		}
		return strings.TrimSpace(value)
	}
	milliseconds := func(value string) time.Duration { return time.Duration(parseLong(value, 0)) * time.Millisecond }
	isOn := func(name string) bool { return strings.EqualFold(value(name), "true") }
	reset, _ := ParseReset(value(KeyOffsetReset)) // It was checked.
	return GroupOptions{
		ConsumerSession: milliseconds(configs[keyConsumerSession]), ConsumerHeartbeat: milliseconds(configs[keyConsumerHeartbeat]),
		ShareSession: milliseconds(value(keyShareSession)), ShareHeartbeat: milliseconds(value(keyShareHeartbeat)),
		EventTypes: strings.Trim(value(keyEventTypes), ", "),
		Reset:      reset, LockDuration: milliseconds(value(keyLockDuration)),
		MaxLocks: int(parseLong(value(keyMaxLocks), 0)), DeliveryLimit: int(parseLong(value(keyDeliveryLimit), 0)),
		Backoff: milliseconds(value(KeyBackoff)), MaxBackoff: milliseconds(value(KeyMaxBackoff)),
		ReadCommitted: value(KeyIsolation) == "read_committed", Renew: isOn(keyRenew), Delays: isOn(KeyDelays), KeyOrder: isOn(KeyKeyOrder),
		DeadLetterTopic: value(KeyDeadLetterTopic), CopyDeadLetters: isOn(KeyDeadLetterCopy), HoldsRetention: isOn(KeyHoldRetention),
		CopiesEvents: isOn(KeyCopyErasable), SparesCompacted: strings.EqualFold(value(KeyCopyErasable), "false"),
	}
}

// DescribeGroup returns the configs of a group that have these names, or all without names, sorted by name.
func (v *View) DescribeGroup(name string, names ...string) []ConfigEntry {
	g := v.Group(name)
	var entries []ConfigEntry
	for _, key := range selectKeys(v.config.catalog.group, names) {
		value, source := v.topicValue(key, g.Configs)
		synonyms := v.topicSynonyms(key, g.Configs)
		if source == SourceTopic {
			source, synonyms[0].Source = SourceGroup, SourceGroup
		}
		entry := key.describe(&value, source)
		entry.Synonyms = synonyms
		if source == SourceGroup {
			entry.addNoEffect(g.Options.overridden(key.Name))
			if key.Name == KeyBackoff {
				entry.addNoEffect(v.backoffCaveat(g))
			}
		}
		entries = append(entries, entry)
	}
	return entries
}

// overridden returns why a config has no effect with the group's other configs, or "" if it has one.
func (o *GroupOptions) overridden(name string) string {
	switch {
	case name == KeyMaxBackoff && o.Backoff == 0:
		return NoEffectPrefix + "while " + KeyBackoff + " is 0."
	case name == KeyCopyErasable && o.CopiesEvents && !o.CopyDeadLetters:
		return NoEffectPrefix + "without " + KeyDeadLetterCopy + "."
	case name == KeyDeadLetterCopy && o.DeadLetterTopic == "":
		return NoEffectPrefix + "without " + KeyDeadLetterTopic + "."
	}
	return ""
}

// alterGroupConfigs checks a group's new configs in combination, and returns the record that sets them.
func (m *StateMachine) alterGroupConfigs(name string, configs map[string]string, by *Sponsorship) ([]byte, error) {
	v, g := m.view, *m.view.Group(name)
	number := func(name string) int64 {
		value, _ := v.topicValue(findKey(v.config.catalog.group, name), configs)
		return parseLong(value, 0)
	}
	for _, pair := range [][2]string{{keyConsumerHeartbeat, keyConsumerSession}, {keyShareHeartbeat, keyShareSession}} {
		if number(pair[0]) >= number(pair[1]) {
			return nil, fmt.Errorf("%s (%d) must be less than %s (%d): %w", pair[0], number(pair[0]), pair[1], number(pair[1]), ErrInvalidConfig)
		}
	}
	if number(KeyBackoff) > number(KeyMaxBackoff) {
		return nil, fmt.Errorf("%s is more than %s (%d); raise that too: %w", KeyBackoff, KeyMaxBackoff, number(KeyMaxBackoff), ErrInvalidConfig)
	}
	if target := strings.TrimSpace(configs[KeyDeadLetterTopic]); target != "" && target != g.Options.DeadLetterTopic {
		if err := v.CheckDeadLetterTopic(target); err != nil {
			return nil, err
		}
		if t := v.TopicByName(target); t != nil {
			if s := g.Subscription(t.ID); s != nil && !s.Redrive {
				return nil, fmt.Errorf("the queue consumes topic %s; choose another one for its dead letters: %w", target, ErrInvalidConfig)
			}
		}
	}
	g.Name, g.Configs = name, configs
	switch next := v.groupOptions(configs); {
	case next.DeadLetterTopic == "":
		g.Options.Sponsor = access.Client{}
	case by == nil:
	case !by.Repeats:
		g.Options.Sponsor = by.Client
	case next.DeadLetterTopic != g.Options.DeadLetterTopic || next.CopyDeadLetters && !g.Options.CopyDeadLetters:
		return nil, fmt.Errorf("the dead-letter configs have just changed; repeat the request: %w", ErrInvalidConfig)
	}
	return m.groupRecord(&g)
}

// MissingDeadLetterTopic is in the text of the error for a dead-letter topic that does not exist. The
// error itself loses its identity on the way from the active controller.
const MissingDeadLetterTopic = "does not exist; create it with " + KeyTakesDeadLetters + "=true"

// CheckDeadLetterName returns an error unless a dead-letter topic may have the name. It reveals nothing about the topics that exist.
func (v *View) CheckDeadLetterName(name string) error {
	switch err, prefix := CheckTopicName(name), v.BrokerValue(KeyDeadLetterPrefix); {
	case err != nil:
		return fmt.Errorf("dead-letter topic: %s: %w", err.Error(), ErrInvalidConfig)
	case strings.HasPrefix(name, "__"):
		return fmt.Errorf("dead-letter topic %s must not begin with __: %w", name, ErrInvalidConfig)
	case !strings.HasPrefix(name, prefix):
		return fmt.Errorf("dead-letter topic %s must begin with %q, the value of %s: %w", name, prefix, KeyDeadLetterPrefix, ErrInvalidConfig)
	}
	return nil
}

// CheckDeadLetterTopic returns an error unless the topic takes dead letters, or will be created for
// them. The nodes write dead letters with their own rights, so the topic has to opt in.
func (v *View) CheckDeadLetterTopic(name string) error {
	if err := v.CheckDeadLetterName(name); err != nil {
		return err
	}
	creates, _ := parseBool(v.BrokerValue(KeyCreateDeadLetters))
	problem := ""
	switch t := v.TopicByName(name); {
	case t == nil && !creates:
		return fmt.Errorf("dead-letter topic %s %s: %w", name, MissingDeadLetterTopic, ErrInvalidConfig)
	case t == nil:
	case !t.Options.TakesDeadLetters:
		problem = "does not take dead letters; set its config " + KeyTakesDeadLetters + "=true"
	case t.Options.EventStore || t.Options.Compact:
		problem = "is an event store or compacted; choose an ordinary topic"
	}
	if problem != "" {
		return fmt.Errorf("dead-letter topic %s %s: %w", name, problem, ErrInvalidConfig)
	}
	return nil
}
