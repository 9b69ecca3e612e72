package main

import (
	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/command"
)

func newGroupDelete(g *globalFlags) *cobra.Command {
	return &cobra.Command{
		Use:     "delete GROUP...",
		Short:   "Delete empty groups and their committed offsets",
		Example: "  stela group delete audit",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			adm, err := g.groupAdmin(cmd.Context(), args...)
			if err != nil {
				return err
			}
			defer adm.Close()
			outcomes, err := command.DeleteGroups(cmd.Context(), adm, args)
			if err != nil {
				return err
			}
			deleted, failed := outcomes.Split(args, "delete group %s")
			return g.printDone("GROUP", "deleted", deleted, failed)
		},
	}
}
