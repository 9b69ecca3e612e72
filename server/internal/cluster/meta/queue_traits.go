package meta

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/stela-db/stela/log/record"
)

// A queueTrait is a property of a queue that matters to its topics. All have the same length.
type queueTrait string

const (
	backsOff     queueTrait = "b"
	consumes     queueTrait = "c"
	delays       queueTrait = "d"
	delaysExpire queueTrait = "e"
	holds        queueTrait = "h"
)

// indexTraits updates a topic after one of its present or former queues has changed.
func (v *View) indexTraits(g *Group, topic record.TopicID) {
	o, changed := &g.Options, false
	checked := o.Delays && g.Restricts(topic)
	for trait, has := range map[queueTrait]bool{consumes: true, backsOff: o.Backoff > 0, delays: checked, delaysExpire: checked && !o.HoldsRetention, holds: o.HoldsRetention} {
		key, before := string(topic[:])+string(trait)+g.Name, v.hasQueue(topic, trait)
		if has && g.Consumes(topic) {
			v.traits = v.traits.put(key, struct{}{})
		} else {
			v.traits = v.traits.remove(key)
		}
		changed = changed || before != v.hasQueue(topic, trait)
	}
	if t := v.TopicByID(topic); t != nil && changed {
		updated := *t
		updated.Options = v.options(t)
		v.setTopic(&updated)
	}
}

func (v *View) queuesWith(topic record.TopicID, trait queueTrait) iter.Seq[string] {
	return suffixes(&v.traits, string(topic[:])+string(trait))
}

// suffixes yields the rest of each key that has a prefix.
func suffixes(keys *sortedMap[string, struct{}], prefix string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for key := range keys.from(prefix) {
			if rest, found := strings.CutPrefix(key, prefix); !found || !yield(rest) {
				return
			}
		}
	}
}

func letterKey(topic, queue string) string { return topic + "\x00" + queue }

// QueuesOf returns the groups that consume one of the topics or have their dead letters there, sorted by name.
func (v *View) QueuesOf(topics ...*Topic) (queues []*Group) {
	var names []string
	for _, t := range topics {
		names = slices.AppendSeq(slices.AppendSeq(names, v.queuesWith(t.ID, consumes)), suffixes(&v.letterQueues, letterKey(t.Name, "")))
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		queues = append(queues, v.Group(name))
	}
	return queues
}

func (v *View) hasQueue(topic record.TopicID, trait queueTrait) bool {
	for range v.queuesWith(topic, trait) {
		return true
	}
	return false
}

// RemovesRecords reports whether a topic has a retention or is compacted.
func (o *TopicOptions) RemovesRecords() bool {
	return !o.EventStore && (o.Compact || o.Delete && (o.RetentionMs >= 0 || o.RetentionBytes >= 0))
}

// HoldingQueues yields the names of the queues that hold back the retention of a topic.
func (v *View) HoldingQueues(topic record.TopicID) iter.Seq[string] {
	return v.queuesWith(topic, holds)
}

// DelayingQueue returns the name of a queue for which a topic checks delays, or "". It prefers one that
// limits them to the retention, which makes the checks the strictest.
func (v *View) DelayingQueue(topic record.TopicID) string {
	for _, trait := range []queueTrait{delaysExpire, delays} {
		for name := range v.queuesWith(topic, trait) {
			return name
		}
	}
	return ""
}

// QueueWarnings says how the configs of one of a queue's topics can cost it records.
func (v *View) QueueWarnings(g *Group, t *Topic) (warnings []string) {
	if g.Options.outlastsRetention(t) {
		warnings = append(warnings, fmt.Sprintf("the back-off adds up to %v, so the retention of topic %s removes a failing job without a dead letter; %s", g.Options.totalBackoff(), t.Name, backoffAdvice))
	}
	if letters := v.TopicByName(g.Options.DeadLetterTopic); letters != nil && g.Options.Copies(t) && letters.Options.MaxMessageBytes <= min(t.Options.MaxMessageBytes, MaxMessageBytes-1) {
		warnings = append(warnings, fmt.Sprintf("the dead letters of the largest records of topic %s will have no copy; remove or raise %s of the dead-letter topic", t.Name, KeyMaxMessageBytes))
	}
	return warnings
}
