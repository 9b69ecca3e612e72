package groupcmd

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

func newGroupDelete(g *cli.Globals) *cobra.Command {
	return &cobra.Command{
		Use:     "delete GROUP...",
		Short:   "Delete empty groups and their committed offsets",
		Example: "  stela group delete audit",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			adm, err := g.GroupAdmin(cmd.Context(), args...)
			if err != nil {
				return err
			}
			defer adm.Close()
			services := slices.DeleteFunc(slices.Clone(args), func(group string) bool {
				committed, _ := command.CommittedOffsets(cmd.Context(), adm, group) // The deletion reports its own errors.
				return !command.IsDisplayOnly(committed)
			})
			outcomes, err := command.DeleteGroups(cmd.Context(), adm, args)
			if err != nil {
				return err
			}
			deleted, failed := outcomes.Split(args, "delete group %s")
			for _, group := range services {
				if slices.Contains(deleted, group) {
					fmt.Fprintf(g.Err, "stela: warning: group %s only displayed the lag of a service, which keeps its position\n", command.Escape(group))
				}
			}
			return g.PrintDone("GROUP", "deleted", deleted, failed)
		},
	}
}
