package schemacmd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

type show struct {
	schemaCommand
	version      string
	id           int32
	raw, deleted bool
}

// A description is a schema, with its subject's versions or with all versions that have its id.
type description struct {
	version
	Versions []int32   `json:"versions,omitempty"`
	UsedBy   []version `json:"usedBy,omitempty"`
}

func newShow(g *cli.Globals) *cobra.Command {
	c := &show{Globals: g}
	cmd := &cobra.Command{
		Use:   "show [SUBJECT]",
		Short: "Show a version of a subject, or the schema with an id",
		Example: `  stela schema show orders-value
  stela schema show orders-value --version 1 --raw > order.avsc
  stela schema show --id 7`,
		Args: cobra.MaximumNArgs(1),
	}
	flags := cmd.Flags()
	flags.StringVar(&c.version, "version", latest, "the version's `number`, or latest")
	flags.Int32Var(&c.id, "id", 0, "show the schema with this `id` instead of a subject")
	flags.BoolVar(&c.raw, "raw", false, "print only the schema, as it is stored")
	flags.BoolVar(&c.deleted, "deleted", false, "include the versions that are deleted, but not permanently")
	return c.complete(cmd, func(ctx context.Context, args []string) error {
		if err := cmp.Or(cli.OnlyOne(cmd, "id", "version"), checkVersion(c.version)); err != nil {
			return err
		}
		if (len(args) == 1) == flags.Changed("id") {
			return command.Usagef("give either a subject or --id")
		}
		if c.raw && c.Output != "table" {
			return command.Usagef("--raw and --output cannot be used together; give one")
		}
		d, err := c.describe(ctx, args)
		if err != nil {
			return err
		}
		return c.print(d)
	})
}

func (c *show) describe(ctx context.Context, args []string) (*description, error) {
	d, query := &description{}, fmt.Sprint("?deleted=", c.deleted)
	d.ID, d.Type = int(c.id), avro
	path := fmt.Sprint("/schemas/ids/", c.id)
	versionsPath, versions := path+"/versions", any(&d.UsedBy)
	if len(args) == 1 {
		path, versionsPath, versions = versionPath(args[0], c.version), subjectPath(args[0])+"/versions", &d.Versions
	}
	if err := c.get(ctx, path+query, &d.version); err != nil {
		return nil, err
	}
	return d, c.get(ctx, versionsPath+query, versions)
}

func (c *show) print(d *description) error {
	if c.raw {
		out := c.Out
		if command.IsScreen(out) {
			out = command.TextWriter(out)
		}
		_, err := io.WriteString(out, d.Schema)
		return err
	}
	t := &command.Table{}
	if len(d.Versions) > 0 {
		t.Add("subject", d.Subject)
		t.Add("version", d.Version)
		if c.deleted {
			t.Add("status", d.status())
		}
		t.Add("all versions", cli.JoinNumbers(d.Versions))
	}
	t.Add("id", d.ID)
	t.Add("type", d.Type)
	for _, user := range d.UsedBy {
		t.Add("subject", fmt.Sprintf("%s, version %d", user.Subject, user.Version))
	}
	for _, r := range d.References {
		t.Add("reference", fmt.Sprintf("%s=%s@%d", r.Name, r.Subject, r.Version))
	}
	if err := c.Print(d, t); err != nil || c.Output != "table" {
		return err
	}
	text := d.Schema
	var indented bytes.Buffer
	if json.Indent(&indented, []byte(text), "", "  ") == nil {
		text = indented.String()
	}
	_, err := fmt.Fprintf(command.TextWriter(c.Out), "\n%s\n", strings.TrimSpace(strings.ReplaceAll(text, "\r\n", "\n")))
	return err
}
