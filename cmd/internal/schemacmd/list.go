package schemacmd

import (
	"cmp"
	"context"
	"net/url"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

func newList(g *cli.Globals) *cobra.Command {
	c := &schemaCommand{Globals: g}
	var deleted bool
	cmd := &cobra.Command{
		Use:   "list [PREFIX]",
		Short: "List the subjects that you may read, with their latest versions",
		Example: `  stela schema list
  stela schema list orders- --deleted -o json`,
		Args: cobra.MaximumNArgs(1),
	}
	cmd.Flags().BoolVar(&deleted, "deleted", false, "include the versions that are deleted, but not permanently")
	return c.complete(cmd, func(ctx context.Context, args []string) error {
		query := url.Values{"latestOnly": {"true"}, "omitText": {"true"}, "deleted": {strconv.FormatBool(deleted)}, "subjectPrefix": args}
		versions := []version{}
		if err := c.get(ctx, "/schemas?"+query.Encode(), &versions); err != nil {
			return err
		}
		return c.Print(versions, tableOf(versions, deleted))
	})
}

// tableOf also fills in the types that the registry has left out.
func tableOf(versions []version, withStatus bool) *command.Table {
	t := &command.Table{Header: []string{"SUBJECT", "VERSION", "ID", "TYPE"}}
	if withStatus {
		t.Header = append(t.Header, "STATUS")
	}
	for i := range versions {
		v := &versions[i]
		v.Type = cmp.Or(v.Type, avro)
		row := []any{v.Subject, v.Version, v.ID, v.Type, v.status()}
		t.Add(row[:len(t.Header)]...)
	}
	return t
}
