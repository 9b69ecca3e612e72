package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/cmd/internal/command"
)

type topicAlter struct {
	*globalFlags
	partitions int
	set        []string
	remove     []string
}

func newTopicAlter(g *globalFlags) *cobra.Command {
	c := &topicAlter{globalFlags: g}
	cmd := &cobra.Command{
		Use:   "alter TOPIC...",
		Short: "Change the configs of topics or add partitions",
		Long: `Change the configs of topics or add partitions.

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
	addTopicConfigs(cmd, &c.set)
	flags.StringSliceVar(&c.remove, "delete-config", nil, "reset the configs with these `names` to their defaults; may be repeated")
	return cmd
}

func (c *topicAlter) run(ctx context.Context, names []string) error {
	if c.partitions == 0 && len(c.set) == 0 && len(c.remove) == 0 {
		return command.Usagef("nothing to change; give --topic-config, --delete-config or --partitions")
	}
	pairs, err := parseAssignments(c.set)
	if err != nil {
		return err
	}
	var changes []kadm.AlterConfig
	for name, value := range pairs {
		changes = append(changes, kadm.AlterConfig{Op: kadm.SetConfig, Name: name, Value: value})
	}
	for _, name := range c.remove {
		changes = append(changes, kadm.AlterConfig{Op: kadm.DeleteConfig, Name: name})
	}
	adm, done, err := c.admin(ctx)
	if err != nil {
		return err
	}
	defer done()
	var failed command.Failures
	changed := slices.Clone(names)
	fail := func(topic string, err error) {
		failed = append(failed, err)
		changed = slices.DeleteFunc(changed, func(name string) bool { return name == topic })
	}
	if len(changes) > 0 {
		responses, err := adm.AlterTopicConfigs(ctx, changes, names...)
		if err != nil {
			return fmt.Errorf("change topic configs: %w", err)
		}
		for _, response := range responses {
			if response.Err != nil {
				fail(response.Name, fmt.Errorf("change configs of topic %s: %w", response.Name, firstFailure(response.Err, response.ErrMessage)))
			}
		}
	}
	if c.partitions > 0 && len(changed) > 0 {
		responses, err := adm.UpdatePartitions(ctx, c.partitions, changed...)
		if err != nil {
			return fmt.Errorf("add partitions: %w", err)
		}
		for _, response := range responses.Sorted() {
			if response.Err != nil {
				fail(response.Topic, fmt.Errorf("add partitions to topic %s: %w", response.Topic, firstFailure(response.Err, response.ErrMessage)))
			}
		}
	}
	if len(changes) > 0 {
		c.warnNoEffect(ctx, changed)
	}
	t := &command.Table{Header: []string{"TOPIC", "STATUS"}}
	for _, name := range changed {
		t.Add(name, "changed")
	}
	return c.printSome(len(changed), failed, map[string]any{"changed": changed}, t)
}
