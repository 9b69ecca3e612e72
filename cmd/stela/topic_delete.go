package main

import (
	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/command"
)

func newTopicDelete(g *globalFlags) *cobra.Command {
	return g.addYes(&cobra.Command{
		Use:     "delete TOPIC...",
		Short:   "Delete topics and all their records",
		Long:    "Delete topics and all their records. On a terminal, the command says how many\nrecords they have, and asks first.",
		Example: "  stela topic delete trial",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			cl, err := g.connect(cmd.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			queues := describeQueues(cmd.Context(), cl)
			if g.asks() {
				for _, topic := range args {
					g.warnAboutLosses(queues, topic, nil)
				}
				queues = nil // The warnings need no repeating.
				if err := g.confirmLosses(cmd.Context(), g.deletionLosses(cmd.Context(), command.NewAdmin(cl), args), args...); err != nil {
					return err
				}
			}
			deleted, failed := command.DeleteTopics(cmd.Context(), command.NewAdmin(cl), args)
			for _, topic := range deleted {
				g.warnAboutLosses(queues, topic, nil)
			}
			return g.printDone("TOPIC", "deleted", deleted, failed)
		},
	})
}
