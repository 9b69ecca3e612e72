package queuecmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

func newQueueDelete(g *cli.Globals) *cobra.Command {
	c := &queueCommand{Globals: g}
	return c.complete(g.AddYes(&cobra.Command{
		Use:   "delete QUEUE...",
		Short: "Delete queues without members, but not their topics",
		Long: `Delete queues without members, with their configs and what they know about
deliveries. Their topics and dead letters stay.

A worker that starts later creates its queue again, and gets all records of the
topic, including the accepted ones. To empty a queue, use 'stela queue reset --to end'.`,
		Example: "  stela queue delete mailer",
		Args:    cobra.MinimumNArgs(1),
	}), func(ctx context.Context, names []string) error {
		if err := c.confirmDrops(ctx, nil, names...); err != nil {
			return err
		}
		var deleted []string
		failed := eachQueue(names, func(name string) error {
			before := c.glance(ctx, name)
			err := c.call(ctx, c.cl.Queue(name).Delete)
			if err == nil {
				deleted = append(deleted, name)
				c.warnAboutDropped(name, before.Backlog)
				c.warnAboutRepeats(name, before.Accepted)
			}
			return err
		})
		return c.printQueues("deleted", failed, deleted...)
	})
}

// warnAboutRepeats is for users of brokers that delete the messages with their queue.
func (c *queueCommand) warnAboutRepeats(name string, accepted int64) {
	if accepted > 0 {
		fmt.Fprintf(c.Err, "stela: warning: a worker that creates queue %s again repeats the accepted messages that its topics still have; "+
			"to skip them, first run 'stela queue create' with --from end\n", command.Escape(name))
	}
}
