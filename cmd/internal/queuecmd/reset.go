package queuecmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

type queueReset struct {
	queueCommand
	topics []string
	to     string
}

func newQueueReset(g *cli.Globals) *cobra.Command {
	c := &queueReset{Globals: g}
	cmd := &cobra.Command{
		Use:   "reset QUEUE --to start|end|TIME",
		Short: "Make a queue without members start again at a position",
		Long: `Make a queue without members forget its deliveries and start again at a position.
It delivers all later records, including those that workers have accepted, and
drops all earlier ones. So --to end empties the queue.`,
		Example: `  stela queue reset mailer --to end
  stela queue reset mailer --to 2h --topic mail`,
		Args: cobra.ExactArgs(1),
	}
	cmd.Flags().StringSliceVarP(&c.topics, "topic", "t", nil, "the `topics` (default all of the queue)")
	cmd.Flags().StringVar(&c.to, "to", "", "the `position`: start, end, "+command.TimeHelp)
	command.MarkConfirmations(cmd, "to")
	return c.complete(g.AddYes(cmd), func(ctx context.Context, args []string) error { return c.run(ctx, args[0]) })
}

func (c *queueReset) run(ctx context.Context, name string) error {
	if c.to == "" {
		return command.Usagef("--to is missing; use start, end or a time")
	}
	from, err := queueStart("to", c.to)
	if err == nil && len(c.topics) == 0 {
		c.topics, err = c.topicsOf(ctx, name)
	}
	if err == nil && from != "earliest" {
		err = c.confirmDrops(ctx, c.topics, name)
	}
	if err != nil {
		return err
	}
	before := c.glance(ctx, name)
	t := &command.Table{Header: []string{"QUEUE", "TOPIC", "START"}}
	for i, topic := range c.topics {
		if err := c.call(ctx, func(ctx context.Context) error { return c.cl.Queue(name).Reset(ctx, topic, from) }); err != nil {
			if i > 0 {
				err = fmt.Errorf("only %s was reset: %w", cli.JoinNames(c.topics[:i]), err)
			}
			return err
		}
		t.Add(name, topic, from)
	}
	c.warnAboutDropped(name, skipped(before.Partitions, c.glance(ctx, name).Partitions, c.topics))
	return c.Print(map[string]any{"queue": name, "topics": c.topics, "start": from}, t)
}

// confirmDrops asks on a terminal before queues drop their backlogs in some topics, or with nil in all.
func (c *queueCommand) confirmDrops(ctx context.Context, topics []string, names ...string) error {
	if !c.Asks() {
		return nil
	}
	var losses []string
	for _, name := range names {
		status, err := c.describe(ctx, name)
		if err != nil && !client.IsUnknownQueue(err) {
			return fmt.Errorf("count the messages, which --yes skips: %w", err)
		}
		var count int64
		for i := range status.Partitions {
			if p := &status.Partitions[i]; topics == nil || slices.Contains(topics, p.Topic) {
				count += p.Backlog
			}
		}
		if count > 0 {
			losses = append(losses, fmt.Sprintf("this drops up to %d unsettled messages of queue %s", count, name))
		}
	}
	return c.ConfirmLosses(ctx, losses, names...)
}

// glance describes a queue for a warning, so it neither fails nor waits long.
func (c *queueCommand) glance(ctx context.Context, name string) client.QueueStatus {
	ctx, cancel := context.WithTimeout(ctx, min(c.timeout, cli.ProgressAfter))
	defer cancel()
	status, _ := c.cl.Queue(name).Describe(ctx)
	return status
}

// skipped returns at most how many unsettled messages a reset of some topics has passed.
func skipped(before, after []client.QueuePartition, topics []string) (count int64) {
	for i := range min(len(before), len(after)) {
		if slices.Contains(topics, before[i].Topic) {
			count += max(0, min(before[i].Backlog, after[i].Offset-before[i].Offset))
		}
	}
	return count
}

func (c *queueCommand) warnAboutDropped(name string, count int64) {
	if count > 0 {
		fmt.Fprintf(c.Err, "stela: warning: queue %s has dropped up to %d unsettled messages; its topics keep their records\n", command.Escape(name), count)
	}
}
