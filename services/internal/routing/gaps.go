package routing

import (
	"context"

	"github.com/stela-db/stela/client"
)

// A Gap has the inputs of a topic that were passed by instances that store no routes, such as those of an
// earlier release. They need routes too, since a later function may be told to read them again.
type Gap struct {
	From client.Offsets `json:"from"`
	To   client.Offsets `json:"to"`
}

// IsEmpty reports whether all inputs have been routed.
func (g Gap) IsEmpty() bool { return g.From.Includes(g.To) }

// Gap returns the gap of the topic with an id.
func (l *Log) Gap(topicID string) Gap { return l.plans.Load().Gaps[topicID] }

// AdvanceGap moves each end of a topic's gap forward to the given one. A topic has no gap unless one of its
// reactions began with a function, because a rule covers all earlier inputs.
func (l *Log) AdvanceGap(ctx context.Context, topic, topicID string, to Gap) error {
	known, hasFunction := l.plans.Load(), false
	for name, r := range l.config.Reactions {
		hasFunction = hasFunction || r.Topic == topic && known.Reactions[name].Rule.isFunction()
	}
	from, end := client.Offsets{topic: to.From[topic]}, client.Offsets{topic: to.To[topic]}
	if g := known.Gaps[topicID]; !hasFunction || g.From.Includes(from) && g.To.Includes(end) {
		return nil
	}
	return l.update(ctx, func(all *plans) {
		g := all.Gaps[topicID]
		all.Gaps[topicID] = Gap{highest(topic, g.From, from), highest(topic, g.To, end)}
	})
}

func highest(topic string, a, b client.Offsets) client.Offsets {
	result := client.Offsets{}
	for partition := range int32(max(len(a[topic]), len(b[topic]))) {
		result.Set(topic, partition, max(a.Offset(topic, partition), b.Offset(topic, partition)))
	}
	return result
}
