package topiccmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/queuecmd"
)

type topicAlter struct {
	*cli.Globals
	partitions int
	set        []string
	remove     []string
}

func newTopicAlter(g *cli.Globals) *cobra.Command {
	c := &topicAlter{Globals: g}
	cmd := &cobra.Command{
		Use:   "alter TOPIC...",
		Short: "Change the configs of topics or add partitions",
		Long: `Change the configs of topics or add partitions. On a terminal, the command asks
before a new config deletes records or stops writes.

Setting eventstore.enable=true converts a topic to an event store: its records become
the first events of their keys' streams and no longer expire. That cannot be undone.`,
		Example: `  stela topic alter orders -c retention.ms=86400000
  stela topic alter ledger -c eventstore.enable=true
  stela topic alter orders --partitions 12 --delete-config retention.ms`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return c.run(cmd.Context(), args) },
	}
	flags := cmd.Flags()
	flags.IntVarP(&c.partitions, "partitions", "p", 0, "the new number of partitions, larger than the current one")
	cli.AddTopicConfigs(cmd, &c.set)
	flags.StringSliceVar(&c.remove, "delete-config", nil, "reset the configs with these `names` to their defaults; may be repeated")
	command.MarkConfirmations(cmd, "delete-config")
	return g.AddYes(cmd)
}

func (c *topicAlter) run(ctx context.Context, names []string) error {
	if c.partitions == 0 && len(c.set) == 0 && len(c.remove) == 0 {
		return command.Usagef("nothing to change; give --topic-config, --delete-config or --partitions")
	}
	pairs, err := cli.ParseAssignments(c.set)
	if err != nil {
		return err
	}
	if c.partitions > 0 && strings.EqualFold(strings.TrimSpace(pairs["eventstore.enable"]), "true") {
		return command.Usagef("an event store cannot get more partitions; use --partitions in a command of its own first")
	}
	cl, err := c.Connect(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	if err := checkStaysEventStore(ctx, command.NewAdmin(cl), names, c.remove); err != nil {
		return err
	}
	if err := ConfirmCleanup(ctx, c.Globals, cl, ConfigChange{kmsg.ConfigSourceDynamicTopicConfig, pairs, c.remove}, names...); err != nil {
		return err
	}
	if err := ConfirmReplicas(ctx, c.Globals, cl, pairs); err != nil {
		return err
	}
	var rejected, failed, alsoFailed command.Failures
	hasConfigs := len(pairs)+len(c.remove) > 0
	if hasConfigs && c.partitions > 0 { // A topic gets both changes or neither.
		outcomes, err := command.CheckAddPartitions(ctx, command.NewAdmin(cl), c.partitions, names)
		if err != nil {
			return fmt.Errorf("add partitions: %w", err)
		}
		names, rejected = outcomes.Split(names, "add partitions to topic %s")
	}
	if hasConfigs && len(names) > 0 {
		outcomes, err := command.AlterConfigs(ctx, cl, kmsg.ConfigResourceTypeTopic, names, pairs, c.remove)
		if err != nil {
			return fmt.Errorf("change topic configs: %w", err)
		}
		names, failed = outcomes.Split(names, "change configs of topic %s")
	}
	if c.partitions > 0 && len(names) > 0 {
		outcomes, err := command.AddPartitions(ctx, command.NewAdmin(cl), c.partitions, names)
		if err != nil {
			return fmt.Errorf("add partitions: %w", err)
		}
		_, alsoFailed = outcomes.Split(slices.Sorted(maps.Keys(outcomes)), "add partitions to topic %s")
		names = slices.DeleteFunc(names, func(name string) bool { return outcomes[name] != nil })
	}
	if hasConfigs {
		c.WarnNoEffect(ctx, cl, kmsg.ConfigResourceTypeTopic, names...)
		warnStillInherited(ctx, c.Err, command.NewAdmin(cl), names, c.remove)
		queuecmd.WarnAboutCleanup(ctx, c.Globals, cl, names, pairs)
	}
	return c.PrintDone("TOPIC", "changed", names, slices.Concat(rejected, failed, alsoFailed))
}
