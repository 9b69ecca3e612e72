package link

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/stela-db/stela/internal/placed"
)

// copyConfigs gives a queue the configs that it has in another Stela. They come before its positions, so
// that no worker finds the queue without its delays and dead letters. Once the queue works in this
// cluster, or its topics are open, its configs belong to this cluster.
func (g *groupCopy) copyConfigs(ctx context.Context, l *Link, topics *survey, source, target group) error {
	isCopying := func(topic string) bool { return topics.named[topic] != nil && topics.named[topic].state == Copying }
	isNew := len(target.offsets) == 0 && source.reads(topics)
	isFollowing := !g.hasMoved && len(target.used) == 0 && slices.ContainsFunc(source.topics(), isCopying)
	if !source.inStela || !isNew && !isFollowing {
		return nil
	}
	want, err := placed.QueueConfigs(ctx, l.source.kafka, g.name)
	if err != nil {
		return fmt.Errorf("describe its configs in the source: %w", err)
	}
	if maps.Equal(want, g.configs) && !isNew {
		return nil
	}
	have, err := placed.QueueConfigs(ctx, l.target.kafka, g.name)
	set, remove := maps.Clone(want), []string(nil)
	maps.DeleteFunc(set, func(name, value string) bool {
		present, isSet := have[name]
		return isSet && present == value
	})
	for name := range g.configs {
		if _, kept := want[name]; !kept {
			remove = append(remove, name)
		}
	}
	if err == nil && len(set)+len(remove) > 0 {
		isLinked := topics.named[strings.TrimSpace(want[placed.DeadLettersConfig])] != nil
		err = placed.ConfigureQueue(ctx, l.target.kafka, g.name, set, remove, !isLinked)
	}
	if err != nil {
		return fmt.Errorf("set its configs in Stela: %w", err)
	}
	g.configs = want
	return nil
}

// markStela sets inStela for a cluster's queues. If the cluster does not say what it is, they get its error.
func (c *cluster) markStela(ctx context.Context, groups map[string]group) error {
	if !slices.ContainsFunc(slices.Collect(maps.Values(groups)), group.isQueue) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	isStela, err := placed.Supported(ctx, c.kafka)
	for name, g := range groups {
		if g.isQueue() {
			g.inStela, g.err = isStela, cmp.Or(g.err, err)
			groups[name] = g
		}
	}
	return err
}
