package schemacmd

import (
	"context"
	"fmt"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

func newCheck(g *cli.Globals) *cobra.Command {
	c := &input{Globals: g}
	var against string
	cmd := &cobra.Command{
		Use:   "check SUBJECT FILE",
		Short: "Check whether a subject would accept a schema, without registering it",
		Long: `Check a schema against the versions of a subject that its compatibility level
covers. If it is incompatible, print the reasons and exit with status 1.

` + inputHelp,
		Example: `  stela schema check orders-value order.avsc
  stela schema check orders-value order.proto --version 1 -o json`,
		Args: cobra.ExactArgs(2),
	}
	c.addFlags(cmd)
	cmd.Flags().StringVar(&against, "version", "", "compare only with the version that has this `number`, or with latest")
	return c.complete(cmd, func(ctx context.Context, args []string) error {
		path := subjectPath(args[0]) + "/versions"
		if cmd.Flags().Changed("version") {
			if err := checkVersion(against); err != nil {
				return err
			}
			path = versionPath(args[0], against)
		}
		schema, err := c.read(ctx, args[1])
		if err != nil {
			return err
		}
		var verdict struct {
			Compatible bool `json:"is_compatible"`
			Messages   []string
		}
		if err := c.call(ctx, http.MethodPost, "/compatibility"+path+"?verbose=true", schema, &verdict); err != nil {
			return err
		}
		t := &command.Table{}
		if verdict.Compatible {
			t.Add("compatible")
			c.noteIfNew(ctx, args[0], "so it accepts any schema")
		}
		for _, reason := range verdict.Messages {
			t.Add(reason)
		}
		result := map[string]any{"subject": args[0], "compatible": verdict.Compatible, "reasons": append([]string{}, verdict.Messages...)}
		if err := c.Print(result, t); err != nil || verdict.Compatible {
			return err
		}
		return fmt.Errorf("the schema is incompatible with subject %s; change it, or the level with 'stela schema compatibility'", args[0])
	})
}
