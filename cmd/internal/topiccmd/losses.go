package topiccmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/cmd/internal/backups"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/placed"
)

// countRecords says how many records a topic has before some offsets, or returns "" for none. A count
// that fails must not keep an operator from deleting a broken topic, nor pass for an empty one.
func countRecords(ctx context.Context, adm *kadm.Client, topic string, before command.OffsetLister) string {
	ctx, cancel := context.WithTimeout(ctx, cli.DialTimeout)
	defer cancel()
	starts, err := cli.ListOffsets(ctx, adm.ListStartOffsets, topic)
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		return ""
	}
	ends, failure := cli.ListOffsets(ctx, before, topic)
	if cmp.Or(err, failure) != nil {
		return "an unknown number of records"
	}
	var count int64
	ends.Each(func(end kadm.ListedOffset) { count += max(0, end.Offset-starts[topic][end.Partition].Offset) })
	if count == 0 {
		return ""
	}
	return fmt.Sprintf("up to %d records", count) // Compaction and transactions leave offsets without one.
}

// deletionLosses says what the deletion of topics would remove.
func deletionLosses(ctx context.Context, g *cli.Globals, adm *kadm.Client, topics []string) (losses []string) {
	defer backups.StartProgress(g.Err, "counting records").Stop()
	described, _ := adm.DescribeTopicConfigs(ctx, topics...) // They only improve the wording.
	for _, topic := range topics {
		kind := "topic"
		if resource, _ := described.On(topic, nil); (ConfigChange{}).cleanup(resource.Configs).eventStore {
			kind = "event store"
		}
		if count := countRecords(ctx, adm, topic, adm.ListEndOffsets); count != "" {
			losses = append(losses, fmt.Sprintf("this deletes %s %s at %s for good, with %s", kind, topic, cli.JoinNames(g.Brokers), count))
		}
	}
	return losses
}

// A ConfigChange sets and removes the configs of topics, or the brokers' defaults for them.
type ConfigChange struct {
	Source kmsg.ConfigSource // A lower one overrides a higher one.
	Set    map[string]string
	Remove []string
}

// value returns what a topic's config will be after the change. inherits says that the topic has a default of its own for it.
func (c ConfigChange) value(config *kadm.Config, inherits bool) string {
	name, applies := config.Key, c.Source == kmsg.ConfigSourceDynamicTopicConfig
	if !applies {
		name = "log." + name
		applies = !inherits && c.Source <= config.Source && slices.ContainsFunc(config.Synonyms, func(s kadm.ConfigSynonym) bool { return s.Key != config.Key })
	}
	if value, ok := c.Set[name]; ok && applies {
		return value
	}
	next := slices.IndexFunc(config.Synonyms, func(s kadm.ConfigSynonym) bool { return s.Source > c.Source && s.Value != nil })
	removed := slices.Contains(c.Remove, name)
	if inherits && slices.Contains(c.Remove, placed.DefaultsConfig) { // The inherited value comes before those of the brokers.
		next, removed = next+1, removed || config.Source != c.Source
	}
	if !applies || !removed || next < 0 || next == len(config.Synonyms) {
		return config.MaybeValue()
	}
	inherited := config.Synonyms[next]
	if unit, ok := map[string]int64{"log.retention.hours": 3_600_000, "log.retention.minutes": 60_000}[inherited.Key]; ok {
		return strconv.FormatInt(parseLimit(*inherited.Value)*unit, 10)
	}
	return *inherited.Value
}

// parseLimit takes a malformed limit for none, since the cluster will reject it.
func parseLimit(text string) int64 {
	limit, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	if err != nil {
		return -1
	}
	return limit
}

// A topicCleanup is how a topic removes its records.
type topicCleanup struct {
	ms, bytes            int64 // negative for no limit
	compacts, eventStore bool
}

// cleanup returns how a topic with these configs removes records after the change.
func (c ConfigChange) cleanup(configs []kadm.Config) topicCleanup {
	values, defaults := map[string]string{}, defaultsOf(configs)
	for i := range configs {
		_, inherits := defaults[configs[i].Key]
		values[configs[i].Key] = strings.ToLower(strings.TrimSpace(c.value(&configs[i], inherits)))
	}
	policy := values["cleanup.policy"]
	cleanup := topicCleanup{-1, -1, strings.Contains(policy, "compact"), values["eventstore.enable"] == "true" || defaults["eventstore.enable"] == "true"}
	if strings.Contains(policy, "delete") {
		cleanup.ms, cleanup.bytes = parseLimit(values["retention.ms"]), parseLimit(values["retention.bytes"])
	}
	return cleanup
}

// ConfirmCleanup asks on a terminal before new configs remove records of some topics, or of any without names.
func ConfirmCleanup(ctx context.Context, g *cli.Globals, cl *kgo.Client, change ConfigChange, names ...string) error {
	if !g.Asks() {
		return nil
	}
	adm, topics := command.NewAdmin(cl), names
	if len(names) == 0 {
		all, err := adm.ListTopics(ctx)
		if err != nil {
			return fmt.Errorf("list topics: %w", err)
		}
		topics = all.Names()
	}
	progress := backups.StartProgress(g.Err, "counting records")
	described, _ := adm.DescribeTopicConfigs(ctx, topics...) // AlterConfigs on a topic implies the permission.
	var losses []string
	for _, topic := range described {
		losses = append(losses, cleanupLosses(ctx, adm, topic.Name, ConfigChange{}.cleanup(topic.Configs), change.cleanup(topic.Configs))...)
	}
	progress.Stop()
	return g.ConfirmLosses(ctx, losses, names...)
}

func cleanupLosses(ctx context.Context, adm *kadm.Client, topic string, before, after topicCleanup) (losses []string) {
	if after.eventStore {
		return nil
	}
	add := func(end command.OffsetLister, outcome string) {
		if count := countRecords(ctx, adm, topic, end); count != "" {
			losses = append(losses, fmt.Sprintf("topic %s has %s%s", topic, count, outcome))
		}
	}
	isLower := func(limit, old int64) bool { return limit >= 0 && (old < 0 || limit < old) }
	if oldest := time.Now().UnixMilli() - after.ms; isLower(after.ms, before.ms) && oldest > 0 {
		add(command.OffsetsAfter(adm, oldest), fmt.Sprintf(" older than %v, which this deletes for good", time.Duration(after.ms)*time.Millisecond))
	}
	if isLower(after.bytes, before.bytes) {
		add(adm.ListEndOffsets, fmt.Sprintf(", and this deletes all but the newest %s of each partition", formatSize(&after.bytes)))
	}
	if after.compacts && !before.compacts {
		add(adm.ListEndOffsets, ", and this deletes all but the newest one of each key")
	}
	return losses
}
