package linkcmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/backups"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/link"
)

type linkPromote struct {
	linkFlags
	all, force    bool
	idle, timeout time.Duration
}

func newLinkPromote(g *cli.Globals) *cobra.Command {
	c := &linkPromote{Globals: g}
	cmd := &cobra.Command{
		Use:   "promote --from ADDRESSES {TOPIC... | --all}",
		Short: "Copy the last records, and open topics to producers",
		Long: `Stop the topics' producers first. The command waits until the source's topics
stand still without an open transaction, copies the remaining records and the
groups' offsets, and opens the copies. It opens none until all are ready.

A promotion cannot be undone: an open topic gets nothing more from the source.`,
		Example: `  stela link promote --from kafka-1:9092 orders ledger
  stela link promote --from-config client.properties --all
  stela link promote --force orders    if the source is gone`,
		RunE: func(cmd *cobra.Command, args []string) error { return c.run(cmd.Context(), args) },
	}
	c.addFlags(cmd)
	flags := cmd.Flags()
	flags.BoolVar(&c.all, "all", false, "promote all topics, or all that --topics selects")
	flags.BoolVar(&c.force, "force", false, "open the copies as they are, even if they lack records")
	flags.DurationVar(&c.idle, "idle", 2*time.Second, "how long the source's topics must stand still")
	flags.DurationVar(&c.timeout, "timeout", 2*time.Minute, "give up after this time")
	flags.BoolVarP(&g.Yes, "yes", "y", false, "do not ask on a terminal before --force opens the copies")
	command.MarkConfirmations(cmd, "all", "force", "yes")
	return cmd
}

func (c *linkPromote) run(ctx context.Context, topics []string) error {
	if err := checkTopicsOrAll(topics, c.all); err != nil {
		return err
	}
	if c.force {
		return c.changeCopies(ctx, topics, "promoted", func(l *link.Link, topics []string) error { return c.forcePromote(ctx, l, topics) })
	}
	if c.idle < 0 || c.timeout <= c.idle {
		return command.Usagef("--idle is %s; it must be at least 0, and less than the --timeout of %s", c.idle, c.timeout)
	}
	l, done, err := c.open(ctx, true)
	if err != nil {
		return err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	progress := backups.StartProgress(c.Err, "comparing the clusters")
	status, err := l.Promote(ctx, link.PromoteOptions{Topics: topics, Idle: c.idle, Waiting: func(reason string) {
		progress.Set(command.Escape(reason), 0, 0)
	}})
	if progress.Stop(); err != nil {
		return err
	}
	for _, g := range status.Groups {
		switch g.State {
		case link.GroupEqual, link.GroupMoved, link.GroupAhead:
		case link.GroupActive:
			fmt.Fprintln(c.Err, cli.NoteLine("group %q has members in the source, which get no new records; if they still run, stop them, and move them once the group is equal", g.Group))
		default:
			fmt.Fprintln(c.Err, cli.NoteLine("group %q is %s; start it on Stela only once 'stela link status' calls it equal", g.Group, g.State))
		}
	}
	for _, problem := range c.problems(status) {
		fmt.Fprintln(c.Err, cli.NoteLine("%v", problem))
	}
	return c.printStatus(status)
}

func (c *linkPromote) forcePromote(ctx context.Context, l *link.Link, topics []string) error {
	fmt.Fprintln(c.Err, cli.NoteLine("with --force, the records that the copies still lack are never copied; 'stela link status' counts them"))
	if c.Asks() {
		if err := c.AskFor(ctx, "to go on, type promote", "promote"); err != nil {
			return err
		}
	}
	return l.ForcePromote(ctx, topics)
}
