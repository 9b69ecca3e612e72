package groupcmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

type groupSeek struct {
	*cli.Globals
	topics []string
	to     cli.PositionFlag
	dryRun bool
}

type resetOffset struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Before    int64  `json:"before"`
	After     int64  `json:"after"`
}

func newGroupSeek(g *cli.Globals) *cobra.Command {
	c := &groupSeek{Globals: g, to: cli.PositionFlag{Name: "--to", Selectors: "--topic and --partition"}}
	cmd := &cobra.Command{
		Use:   "seek GROUP --to start|end|OFFSET|TIME",
		Short: "Change the committed offsets of an empty group",
		Long: `Change the committed offsets of a group without members.

--to is start (or earliest), end (or latest), an offset, or a time. A number is an
offset if every partition has it, and otherwise a Unix time; write offset:N or @N
to say which. An offset that a partition does not have and a time in the future
are rejected.`,
		Example: `  stela group seek audit --to start
  stela group seek audit --to 2h --topic orders --dry-run`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return c.run(cmd.Context(), args[0]) },
	}
	flags := cmd.Flags()
	flags.StringSliceVarP(&c.topics, "topic", "t", nil, "the `topics` (default all for which the group has committed offsets)")
	flags.StringVar(&c.to.Text, "to", "", "the `position`: start, end, an offset, "+command.TimeHelp)
	flags.Int32SliceVarP(&c.to.Partitions, "partition", "p", nil, "change only these `partitions`")
	flags.BoolVar(&c.dryRun, "dry-run", false, "only show what would change")
	command.MarkConfirmations(cmd, "to")
	return cmd
}

func (c *groupSeek) run(ctx context.Context, group string) error {
	if c.to.Text == "" {
		return command.Usagef("--to is missing; use start, end, an offset or a time")
	}
	adm, done, err := c.Admin(ctx)
	if err != nil {
		return err
	}
	defer done()
	if err := command.RejectQueues(ctx, adm, group); err != nil {
		return err
	}
	committed, err := c.FetchOffsets(ctx, group)
	if err != nil {
		return err
	}
	if err := command.RejectDisplayOnly(committed); err != nil {
		return err
	}
	if err := checkNoMembers(ctx, c.Globals, group); err != nil {
		return err
	}
	topics := c.topics
	if len(topics) == 0 {
		if topics = committed.TopicsSet().Topics(); len(topics) == 0 {
			return command.WithHint(fmt.Errorf("group %s has no committed offsets", group), "name its topics with --topic")
		}
	}
	if _, err := command.DescribeTopics(ctx, adm, topics); err != nil {
		return err
	}
	targets, err := c.to.Offsets(ctx, adm, topics)
	if err != nil {
		return err
	}
	if !c.dryRun {
		err := c.AskCoordinator(ctx, func(adm *kadm.Client) error { return adm.CommitAllOffsets(ctx, group, targets.Offsets()) })
		if err != nil {
			return fmt.Errorf("commit offsets of group %s: %w", group, err)
		}
	}
	sought := []resetOffset{}
	t := &command.Table{Header: []string{"TOPIC", "PARTITION", "BEFORE", "AFTER"}}
	for _, target := range targets.Offsets().Sorted() {
		s := resetOffset{Topic: target.Topic, Partition: target.Partition, Before: -1, After: target.At}
		if before, ok := committed.Lookup(target.Topic, target.Partition); ok {
			s.Before = before.At
		}
		sought = append(sought, s)
		t.Add(s.Topic, s.Partition, s.Before, s.After)
	}
	return c.Print(sought, t)
}

func checkNoMembers(ctx context.Context, g *cli.Globals, group string) error {
	var described *command.Group
	err := g.AskCoordinator(ctx, func(adm *kadm.Client) (err error) {
		described, err = command.DescribeGroup(ctx, adm, group)
		return err
	})
	if err != nil {
		return err
	}
	if members := len(described.Members); members > 0 {
		return fmt.Errorf("group %s has %d members: %w", group, members, kerr.NonEmptyGroup)
	}
	return nil
}
