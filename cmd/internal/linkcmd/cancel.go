package linkcmd

import (
	"log/slog"
	"strings"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/link"
)

func newLinkCancel(g *cli.Globals) *cobra.Command {
	c, all := &linkFlags{Globals: g}, false
	cmd := &cobra.Command{
		Use:   "cancel {TOPIC... | --all}",
		Short: "Delete copies that are not promoted, to call a move off",
		Long: `Delete closed copies and their groups' offsets in Stela. Promoted topics and the
source stay as they are. A running link copies the topics anew, so stop it first
to call the move off. With --all, --from chooses among several sources.`,
		Example: `  stela link cancel --all
  stela link cancel orders`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkTopicsOrAll(args, all); err != nil {
				return err
			}
			c.config.Logger = slog.New(slog.NewTextHandler(g.Err, nil))
			return c.changeCopies(cmd.Context(), args, "deleted", func(l *link.Link, topics []string) error {
				if g.Asks() {
					loss := "this deletes the copies of " + strings.Join(topics, ", ") + ", and their groups' offsets in Stela"
					if err := g.ConfirmLosses(cmd.Context(), []string{loss}, topics...); err != nil {
						return err
					}
				}
				return l.Cancel(cmd.Context(), topics)
			})
		},
	}
	c.addTopicFlags(cmd)
	cmd.Flags().BoolVar(&all, "all", false, "delete all closed copies, or all that --topics selects")
	command.MarkConfirmations(cmd, "all")
	return g.AddYes(cmd)
}
