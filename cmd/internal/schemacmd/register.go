package schemacmd

import (
	"context"
	"fmt"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/cli"
)

func newRegister(g *cli.Globals) *cobra.Command {
	c := &input{Globals: g}
	cmd := &cobra.Command{
		Use:   "register SUBJECT FILE",
		Short: "Add a schema to a subject, if it is compatible",
		Long: `Add a schema to a subject as its next version, if it is compatible. If the subject
already has the schema, the command prints that version and changes nothing.

` + inputHelp,
		Example: `  stela schema register orders-value order.avsc
  stela schema register orders-value order.proto --reference customer.proto
  stela schema register orders-value order.avsc -r shop.Customer=customers-value@2`,
		Args: cobra.ExactArgs(2),
	}
	c.addFlags(cmd)
	return c.complete(cmd, func(ctx context.Context, args []string) error {
		schema, err := c.read(ctx, args[1])
		if err != nil {
			return err
		}
		registered := version{Subject: args[0], Type: schema.Type}
		if err := c.call(ctx, http.MethodPost, subjectPath(args[0])+"/versions", schema, &registered); err != nil {
			return err
		}
		// Registering an earlier file again looks like a rollback, but is none.
		var newest version
		if c.get(ctx, versionPath(args[0], latest), &newest) == nil && newest.Version > registered.Version {
			fmt.Fprintln(c.Err, cli.NoteLine("version %d is still the latest; to return to version %d, delete the later ones", newest.Version, registered.Version))
		}
		return c.Print(registered, tableOf([]version{registered}, false))
	})
}
