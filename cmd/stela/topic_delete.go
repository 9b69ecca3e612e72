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
			adm, done, err := g.admin(cmd.Context())
			if err != nil {
				return err
			}
			defer done()
			deleted, failed := command.DeleteTopics(cmd.Context(), adm, args)
			return g.printDone("TOPIC", "deleted", deleted, failed)
		},
	}
}
