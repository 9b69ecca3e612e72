package main

import (
	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/command"
)

func newTopicDelete(g *globalFlags) *cobra.Command {
	return &cobra.Command{
		Use:     "delete TOPIC...",
		Short:   "Delete topics and all their records",
		Example: "  stela topic delete trial",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			cl, err := g.connect(cmd.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			queues := describeQueues(cmd.Context(), cl)
			deleted, failed := command.DeleteTopics(cmd.Context(), command.NewAdmin(cl), args)
			for _, topic := range deleted {
				g.warnAboutLosses(queues, topic, nil)
			}
			return g.printDone("TOPIC", "deleted", deleted, failed)
		},
	}
}
