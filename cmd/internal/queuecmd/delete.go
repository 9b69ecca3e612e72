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
		Long: `Delete queues without members, with their configs. Their topics and dead letters
stay, but retention no longer waits for their unsettled messages.

A queue that a worker creates again when it starts continues where it was. To
empty a queue or to start over, use 'stela queue reset'.`,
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
				if before.Backlog > 0 {
					fmt.Fprintln(c.Err, cli.NoteLine("queue %s leaves up to %d unsettled messages; if it is created again without --from, it gets those that its topics still have", command.Escape(name), before.Backlog))
				}
			}
			return err
		})
		return c.printQueues("deleted", failed, deleted...)
	})
}
