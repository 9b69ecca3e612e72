package scripts

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/cmd/internal/command"
)

var topicsScript = script{
	name: "kafka-topics", summary: "create, list, describe, alter and delete topics",
	options: slices.Concat(connectionOptions, []option{
		{name: "list", help: "list topics"},
		{name: "create", help: "create a topic"},
		{name: "describe", help: "show topics and their partitions"},
		{name: "alter", help: "add partitions"},
		{name: "delete", help: "delete topics"},
		{name: "topic", value: "TOPIC", help: "the topic; except for --create also a regular expression"},
		{name: "topic-id", value: "ID", help: "the id of the topic to describe"},
		{name: "partitions", value: "NUMBER", help: "number of partitions"},
		{name: "replication-factor", value: "NUMBER", help: "number of replicas"},
		{name: "replica-assignment", value: "LIST", help: "the nodes of each partition, as in 1:2,2:3; every node stores every partition all the same"},
		{name: "config", value: "NAME=VALUE", help: "a config of the topic to create; may be repeated"},
		{name: "delete-config", value: "NAME", refusal: "use kafka-configs.sh --alter --delete-config"},
		{name: "if-exists", help: "do nothing if there is no such topic"},
		{name: "if-not-exists", help: "do nothing if the topic exists"},
		{name: "exclude-internal", help: "leave out internal topics"},
		{name: "under-replicated-partitions", help: "describe only partitions with replicas that are not in sync"},
		{name: "unavailable-partitions", help: "describe only partitions without a leader"},
		{name: "under-min-isr-partitions", help: "describe only partitions with fewer replicas in sync than min.insync.replicas"},
		{name: "at-min-isr-partitions", help: "describe only partitions with just as many replicas in sync"},
		{name: "topics-with-overrides", help: "describe only topics with configs of their own"},
		{name: "partition-size-limit-per-response", value: "NUMBER", help: noEffect},
	}),
	run: runTopics,
}

func runTopics(ctx context.Context, c *call) error {
	action, err := c.action("list", "create", "describe", "alter", "delete")
	if err != nil {
		return err
	}
	if action != "list" && action != "describe" {
		if err := c.require("topic"); err != nil {
			return err
		}
	}
	if action == "alter" && c.has("config") {
		return command.Usagef("--alter does not change configs; use kafka-configs.sh --alter --add-config")
	}
	if action != "create" && action != "alter" && c.has("replica-assignment") {
		return command.Usagef("--replica-assignment needs --create or --alter")
	}
	adm, err := c.admin(ctx)
	if err != nil {
		return err
	}
	defer adm.Close()
	if action == "create" {
		return c.createTopic(ctx, adm)
	}
	topics, err := c.findTopics(ctx, adm)
	if err != nil {
		return err
	}
	if action != "list" && len(topics) == 0 && (c.has("topic") || c.has("topic-id")) {
		if c.has("if-exists") {
			return nil
		}
		return command.WithHint(fmt.Errorf("topic '%s' does not exist as expected", cmp.Or(c.text("topic"), c.text("topic-id"))), "list topics with --list")
	}
	names := make([]string, len(topics))
	for i := range topics {
		names[i] = topics[i].Topic
	}
	switch action {
	case "describe":
		return c.describeTopics(ctx, adm, topics, names)
	case "alter":
		return c.addPartitions(ctx, adm, names)
	case "delete":
		_, failed := command.DeleteTopics(ctx, adm, names)
		return failed.Err()
	}
	for _, name := range names {
		fmt.Fprintln(c.out, name)
	}
	return nil
}

func (c *call) createTopic(ctx context.Context, adm *kadm.Client) error {
	partitions, err := c.number("partitions", -1)
	if err != nil {
		return err
	}
	replicas, err := c.number("replication-factor", -1)
	if err != nil {
		return err
	}
	if c.has("partitions") && partitions < 1 || c.has("replication-factor") && replicas < 1 {
		return command.Usagef("--partitions and --replication-factor must be greater than 0")
	}
	if c.has("replica-assignment") {
		if c.has("partitions") || c.has("replication-factor") {
			return command.Usagef("--replica-assignment already gives the partitions and replicas; leave out --partitions and --replication-factor")
		}
		if partitions, err = c.countAssigned(); err != nil {
			return err
		}
	}
	configs := command.Assignments{}
	for _, text := range c.texts("config") {
		name, value, ok := strings.Cut(text, "=")
		if !ok {
			return command.Usagef("--config is %q; give name=value", text)
		}
		configs[strings.TrimSpace(name)] = strings.TrimSpace(value)
	}
	name := c.text("topic")
	creation := command.TopicCreation{Partitions: int32(partitions), Replicas: int16(replicas), Configs: configs, IfNotExists: c.has("if-not-exists")}
	if created, failed := creation.Create(ctx, adm, name); len(failed) > 0 || created[0].Existed {
		return failed.Err()
	}
	fmt.Fprintf(c.out, "Created topic %s.\n", name)
	c.warnAboutAssignment()
	if len(configs) > 0 {
		command.WarnNoEffect(ctx, c.kafka, c.err, "WARN:", kmsg.ConfigResourceTypeTopic, name)
		c.warnAboutReplicas(ctx, configs)
	}
	return nil
}

func (c *call) addPartitions(ctx context.Context, adm *kadm.Client, topics []string) error {
	if err := c.require("partitions"); err != nil {
		return err
	}
	partitions, err := c.number("partitions", 0)
	if err != nil {
		return err
	}
	if c.has("replica-assignment") {
		assigned, err := c.countAssigned()
		if err != nil {
			return err
		}
		if assigned != partitions {
			return command.Usagef("--replica-assignment has %d partitions; list all %d, including those that exist", assigned, partitions)
		}
	}
	outcomes, err := command.AddPartitions(ctx, adm, int(partitions), topics)
	if err != nil {
		return err
	}
	_, failed := outcomes.Split(topics, "add partitions to %s")
	if len(failed) == 0 {
		c.warnAboutAssignment()
	}
	return failed.Err()
}

// countAssigned checks --replica-assignment, and returns its number of partitions. The nodes need not
// exist, because a script that was written for Kafka often counts its brokers from 0.
func (c *call) countAssigned() (int64, error) {
	partitions := strings.Split(c.text("replica-assignment"), ",")
	for _, partition := range partitions {
		var nodes []uint64
		for text := range strings.SplitSeq(partition, ":") {
			node, err := strconv.ParseUint(strings.TrimSpace(text), 10, 31)
			if err != nil || slices.Contains(nodes, node) || strings.Count(partition, ":") != strings.Count(partitions[0], ":") {
				return 0, command.Usagef("--replica-assignment has %q; give each partition the same number of different nodes, as in 1:2,2:3", partition)
			}
			nodes = append(nodes, node)
		}
	}
	return int64(len(partitions)), nil
}

func (c *call) warnAboutAssignment() {
	if c.has("replica-assignment") {
		fmt.Fprintln(c.err, "WARN: --replica-assignment sets only the number of partitions, because every node stores every partition")
	}
}

// findTopics returns the topics that --topic or --topic-id names, or all, sorted.
func (c *call) findTopics(ctx context.Context, adm *kadm.Client) ([]kadm.TopicDetail, error) {
	allowed, err := namePattern(c.text("topic"))
	if err != nil {
		return nil, err
	}
	all, err := command.ListTopics(ctx, adm, !c.has("exclude-internal"))
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(all, func(t kadm.TopicDetail) bool {
		if id := c.text("topic-id"); id != "" {
			return id != formatUUID(t.ID)
		}
		return c.has("topic") && !allowed.MatchString(t.Topic)
	}), nil
}

// namePattern returns the regular expression for a list of names and patterns, as Kafka's tools read it.
func namePattern(text string) (*regexp.Regexp, error) {
	text = strings.Trim(strings.NewReplacer(",", "|", " ", "").Replace(strings.TrimSpace(text)), `"'`)
	pattern, err := regexp.Compile("^(?:" + text + ")$")
	if err != nil {
		return nil, command.Usagef("%q is not a regular expression: %w", text, err)
	}
	return pattern, nil
}

// formatUUID returns an id as Kafka's tools print it.
func formatUUID(id [16]byte) string { return base64.RawURLEncoding.EncodeToString(id[:]) }

func (c *call) describeTopics(ctx context.Context, adm *kadm.Client, topics []kadm.TopicDetail, names []string) error {
	if len(names) == 0 {
		return nil
	}
	configs, err := adm.DescribeTopicConfigs(ctx, names...)
	if err != nil {
		return fmt.Errorf("describe topic configs: %w", err)
	}
	for _, t := range topics {
		found, err := configs.On(t.Topic, nil)
		if err = cmp.Or(err, found.Err); err != nil {
			return fmt.Errorf("configs of topic %s: %w", t.Topic, err)
		}
		c.describeTopic(&t, found.Configs)
	}
	return nil
}

func (c *call) describeTopic(t *kadm.TopicDetail, configs []kadm.Config) {
	var own []string
	least := 1
	for _, config := range configs {
		if config.Source != kmsg.ConfigSourceDefaultConfig {
			own = append(own, config.Key+"="+config.MaybeValue())
		}
		if config.Key == "min.insync.replicas" {
			least, _ = strconv.Atoi(config.MaybeValue()) // the broker has checked it
		}
	}
	partitions := slices.SortedFunc(maps.Values(t.Partitions), func(a, b kadm.PartitionDetail) int { return cmp.Compare(a.Partition, b.Partition) })
	selected := false
	for name, matches := range map[string]func(p *kadm.PartitionDetail) bool{
		"under-replicated-partitions": func(p *kadm.PartitionDetail) bool { return len(p.ISR) < len(p.Replicas) },
		"unavailable-partitions":      func(p *kadm.PartitionDetail) bool { return p.Leader < 0 },
		"under-min-isr-partitions":    func(p *kadm.PartitionDetail) bool { return p.Leader < 0 || len(p.ISR) < least },
		"at-min-isr-partitions":       func(p *kadm.PartitionDetail) bool { return len(p.ISR) == least },
	} {
		if c.has(name) {
			selected = true
			partitions = slices.DeleteFunc(partitions, func(p kadm.PartitionDetail) bool { return !matches(&p) })
		}
	}
	overrides := c.has("topics-with-overrides")
	if !selected && (!overrides || len(own) > 0) {
		fmt.Fprintf(c.out, "Topic: %s\tTopicId: %s\tPartitionCount: %d\tReplicationFactor: %d\tConfigs: %s\n",
			t.Topic, formatUUID(t.ID), len(t.Partitions), t.Partitions.NumReplicas(), strings.Join(own, ","))
	}
	if overrides {
		return
	}
	for _, p := range partitions {
		leader := "none"
		if p.Leader >= 0 {
			leader = strconv.Itoa(int(p.Leader))
		}
		fmt.Fprintf(c.out, "\tTopic: %s\tPartition: %d\tLeader: %s\tReplicas: %s\tIsr: %s\tElr: \tLastKnownElr: \n",
			t.Topic, p.Partition, leader, joinNumbers(p.Replicas), joinNumbers(p.ISR))
	}
}

func joinNumbers(numbers []int32) string {
	texts := make([]string, len(numbers))
	for i, n := range numbers {
		texts[i] = strconv.Itoa(int(n))
	}
	return strings.Join(texts, ",")
}
