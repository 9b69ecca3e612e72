package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/command"
)

type queueReset struct {
	queueCommand
	topics []string
	to     string
}

func newQueueReset(g *globalFlags) *cobra.Command {
	c := &queueReset{queueCommand: queueCommand{globalFlags: g}}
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
	return c.complete(cmd, func(ctx context.Context, args []string) error { return c.run(ctx, args[0]) })
}

func (c *queueReset) run(ctx context.Context, name string) error {
	if c.to == "" {
		return command.Usagef("--to is missing; use start, end or a time")
	}
	from, err := queueStart("to", c.to)
	if err == nil && len(c.topics) == 0 {
		c.topics, err = c.topicsOf(ctx, name)
	}
	if err != nil {
		return err
	}
	t := &command.Table{Header: []string{"QUEUE", "TOPIC", "START"}}
	for i, topic := range c.topics {
		if err := c.call(ctx, func(ctx context.Context) error { return c.cl.Queue(name).Reset(ctx, topic, from) }); err != nil {
			if i > 0 {
				err = fmt.Errorf("only %s was reset: %w", joinNames(c.topics[:i]), err)
			}
			return err
		}
		t.Add(name, topic, from)
	}
	return c.print(map[string]any{"queue": name, "topics": c.topics, "start": from}, t)
}
