package topiccmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/queuecmd"
	"github.com/stela-db/stela/internal/parse"
)

type topicTrim struct {
	*cli.Globals
	before cli.PositionFlag
	dryRun bool
}

func newTopicTrim(g *cli.Globals) *cobra.Command {
	c := &topicTrim{Globals: g, before: cli.PositionFlag{Name: "--before", Selectors: "--partition"}}
	cmd := &cobra.Command{
		Use:   "trim TOPIC --before OFFSET|TIME|end",
		Short: "Delete the oldest records of a topic",
		Long: `Delete the records before an offset or a time, or with --before end all records.
This cannot be undone, so the command shows what it would delete and asks first.
Without a terminal it needs --yes. Offsets differ between partitions, so an
offset needs --partition if the topic has several.`,
		Example: `  stela topic trim clicks --before 7d --dry-run
  stela topic trim clicks --before 1200 --partition 3
  stela topic trim trial --before end --yes`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return c.run(cmd.Context(), args[0]) },
	}
	flags := cmd.Flags()
	flags.StringVar(&c.before.Text, "before", "", "the first `position` to keep: end, an offset, "+command.TimeHelp)
	flags.Int32SliceVarP(&c.before.Partitions, "partition", "p", nil, "trim only these `partitions`")
	flags.BoolVarP(&c.Yes, "yes", "y", false, "delete without asking")
	flags.BoolVar(&c.dryRun, "dry-run", false, "only show what would be deleted")
	command.MarkConfirmations(cmd, "before", "partition", "yes")
	return cmd
}

func (c *topicTrim) run(ctx context.Context, topic string) error {
	if c.before.Text == "" {
		return command.Usagef("--before is missing; give an offset, a time, or end for all records")
	}
	if !c.Yes && !c.dryRun && !command.IsTerminal(c.In) {
		return command.Usagef("trimming cannot be undone; check it with --dry-run, then add --yes")
	}
	cl, err := c.Connect(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	adm := command.NewAdmin(cl)
	plan, err := c.plan(ctx, adm, topic)
	if err != nil {
		return err
	}
	// The request names offsets even for the end, so that records written from now on are kept.
	cuts := kadm.Offsets{}
	for _, p := range plan {
		if p.After > p.Before {
			cuts.AddOffset(topic, p.Partition, p.After, -1)
		}
	}
	if len(cuts) > 0 {
		c.warnAboutUnread(ctx, adm, plan)
		queuecmd.WarnAboutLosses(c.Globals, queuecmd.DescribeQueues(ctx, cl, topic), topic, plan)
	}
	if c.dryRun || len(cuts) == 0 {
		return c.Print(plan, trimTable(plan))
	}
	if !c.Yes {
		if err := c.confirm(ctx, topic, plan); err != nil {
			return err
		}
	}
	deleted, err := command.DeleteRecords(ctx, adm, cuts)
	if errors.Is(err, kerr.PolicyViolation) {
		return cannotTrim(topic)
	} else if err != nil {
		return fmt.Errorf("trim topic %s, of which some partitions may be trimmed: %w", topic, err)
	}
	for i, p := range plan {
		if d, ok := deleted.Lookup(topic, p.Partition); ok {
			plan[i].After = d.LowWatermark
		}
	}
	return c.Print(plan, trimTable(plan))
}

// plan returns the first offset of each selected partition, now and after the trim.
func (c *topicTrim) plan(ctx context.Context, adm *kadm.Client, topic string) ([]queuecmd.TrimmedPartition, error) {
	details, err := command.DescribeTopics(ctx, adm, []string{topic})
	if err != nil {
		return nil, err
	}
	if forbidsTrim(ctx, adm, topic) {
		return nil, cannotTrim(topic)
	}
	_, notNumber := strconv.ParseInt(strings.TrimPrefix(c.before.Text, "offset:"), 10, 64)
	if _, isTime := parse.UnixTime(c.before.Text); notNumber == nil && !isTime && len(c.before.Partitions) == 0 && len(details[0].Partitions) > 1 {
		return nil, command.Usagef("topic %s has %d partitions, each with its own offsets; add --partition, or give a time", topic, len(details[0].Partitions))
	}
	targets, err := c.before.Offsets(ctx, adm, []string{topic})
	if err != nil {
		return nil, err
	}
	starts, err := cli.ListOffsets(ctx, adm.ListStartOffsets, topic)
	if err != nil {
		return nil, err
	}
	var plan []queuecmd.TrimmedPartition
	for _, target := range targets.Offsets().Sorted() {
		start, _ := starts.Lookup(topic, target.Partition)
		plan = append(plan, queuecmd.TrimmedPartition{Topic: topic, Partition: target.Partition, Before: start.Offset, After: max(start.Offset, target.At)})
	}
	if c.before.IsTime {
		return plan, c.spareUndated(ctx, adm, topic, targets, plan)
	}
	return plan, nil
}

// forbidsTrim lets a dry run fail as the trim would. A user who may not read the configs learns it only then.
func forbidsTrim(ctx context.Context, adm *kadm.Client, topic string) bool {
	described, _ := adm.DescribeTopicConfigs(ctx, topic)
	resource, _ := described.On(topic, nil)
	return slices.ContainsFunc(resource.Configs, func(c kadm.Config) bool {
		value := strings.ToLower(c.MaybeValue())
		return c.Key == "eventstore.enable" && value == "true" ||
			c.Key == "cleanup.policy" && strings.Contains(value, "compact") && !strings.Contains(value, "delete")
	})
}

func cannotTrim(topic string) error {
	return command.WithHint(fmt.Errorf("topic %s is an event store, or its cleanup.policy does not include delete", topic),
		"use 'stela stream erase' for events, or change the policy with 'stela topic alter'")
}

// warnAboutUnread names the groups that lose records. That is only advice, so failures are ignored.
func (c *topicTrim) warnAboutUnread(ctx context.Context, adm *kadm.Client, plan []queuecmd.TrimmedPartition) {
	ctx, cancel := context.WithTimeout(ctx, cli.DialTimeout)
	defer cancel()
	groups, _ := command.ListConsumerGroups(ctx, adm)
	if len(groups) == 0 {
		return
	}
	fetched := adm.FetchManyOffsets(ctx, groups.Groups()...)
	for _, group := range groups.Groups() {
		var unread int64
		for _, p := range plan {
			if committed, ok := fetched[group].Fetched.Lookup(p.Topic, p.Partition); ok && committed.At >= 0 {
				unread += max(0, p.After-max(p.Before, committed.At))
			}
		}
		if unread > 0 {
			fmt.Fprintf(c.Err, "warning: group %s has not read %d of these offsets\n", command.Escape(group), unread)
		}
	}
}

// confirm shows the plan, and asks for the topic's name.
func (c *topicTrim) confirm(ctx context.Context, topic string, plan []queuecmd.TrimmedPartition) error {
	if err := trimTable(plan).Write(c.Err); err != nil {
		return err
	}
	return c.AskFor(ctx, fmt.Sprintf("to delete these records at %s for good, type the name of the topic", cli.JoinNames(c.Brokers)), topic)
}

func trimTable(plan []queuecmd.TrimmedPartition) *command.Table {
	t := &command.Table{Header: []string{"TOPIC", "PARTITION", "OLD-FIRST", "NEW-FIRST", "OFFSETS"}}
	for _, p := range plan {
		t.Add(p.Topic, p.Partition, p.Before, p.After, p.After-p.Before)
	}
	return t
}
