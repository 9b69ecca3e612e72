package main

import (
	"fmt"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"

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
			responses, err := adm.DeleteGroups(cmd.Context(), args...)
			if err != nil {
				return fmt.Errorf("delete groups: %w", err)
			}
			var failed command.Failures
			var deleted []string
			t := &command.Table{Header: []string{"GROUP", "STATUS"}}
			for _, name := range args {
				response, ok := responses[name]
				if !ok {
					response.Err = kerr.GroupIDNotFound
				}
				if response.Err != nil {
					failed = append(failed, fmt.Errorf("delete group %s: %w", name, response.Err))
					continue
				}
				deleted = append(deleted, name)
				t.Add(name, "deleted")
			}
			return g.printSome(len(deleted), failed, map[string]any{"deleted": deleted}, t)
		},
	}
}
