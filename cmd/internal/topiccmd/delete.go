package topiccmd

import (
	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/queuecmd"
)

func newTopicDelete(g *cli.Globals) *cobra.Command {
	return g.AddYes(&cobra.Command{
		Use:     "delete TOPIC...",
		Short:   "Delete topics and all their records",
		Long:    "Delete topics and all their records. On a terminal, the command says how many\nrecords they have, and asks first.",
		Example: "  stela topic delete trial",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			cl, err := g.Connect(cmd.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			queues := queuecmd.DescribeQueues(cmd.Context(), cl, args...)
			if g.Asks() {
				for _, topic := range args {
					queuecmd.WarnAboutLosses(g, queues, topic, nil)
				}
				queues = nil // The warnings need no repeating.
				if err := g.ConfirmLosses(cmd.Context(), deletionLosses(cmd.Context(), g, command.NewAdmin(cl), args), args...); err != nil {
					return err
				}
			}
			deleted, failed := command.DeleteTopics(cmd.Context(), command.NewAdmin(cl), args)
			for _, topic := range deleted {
				queuecmd.WarnAboutLosses(g, queues, topic, nil)
			}
			return g.PrintDone("TOPIC", "deleted", deleted, failed)
		},
	})
}
