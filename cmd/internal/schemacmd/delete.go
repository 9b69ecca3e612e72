package schemacmd

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

type deletion struct {
	schemaCommand
	version   string
	permanent bool
}

type deleted struct {
	Subject   string  `json:"subject"`
	Versions  []int32 `json:"versions"`
	Permanent bool    `json:"permanent"`
}

func newDelete(g *cli.Globals) *cobra.Command {
	c := &deletion{Globals: g}
	cmd := g.AddYes(&cobra.Command{
		Use:   "delete SUBJECT...",
		Short: "Delete subjects, or one version",
		Long: `Delete subjects, or one version. Consumers can still read the records of a
deleted schema, because its id stays valid. After a deletion with --permanent,
they cannot, unless another subject has the same schema.`,
		Example: `  stela schema delete orders-value --version 3
  stela schema delete orders-value orders-key --permanent`,
		Args: cobra.MinimumNArgs(1),
	})
	cmd.Flags().StringVar(&c.version, "version", "", "delete only the version with this `number`")
	cmd.Flags().BoolVar(&c.permanent, "permanent", false, "remove the schemas for good, also those that were deleted earlier")
	command.MarkConfirmations(cmd, "permanent")
	return c.complete(cmd, func(ctx context.Context, subjects []string) error {
		// A repeated request for the latest version would delete another one.
		if cmd.Flags().Changed("version") && !isNumber(c.version) {
			return command.Usagef("--version is %q; use a number, which 'stela schema show' lists", c.version)
		}
		if err := c.confirm(ctx, subjects); err != nil {
			return err
		}
		var done []deleted
		var failed command.Failures
		t, status := &command.Table{Header: []string{"SUBJECT", "VERSIONS", "STATUS"}}, "deleted"
		if c.permanent {
			status = "deleted permanently"
		}
		for _, subject := range subjects {
			versions, err := c.remove(ctx, subject)
			if err != nil {
				failed = append(failed, fmt.Errorf("delete %s: %w", subject, err))
				continue
			}
			done = append(done, deleted{subject, versions, c.permanent})
			t.Add(subject, cli.JoinNumbers(versions), status)
		}
		return c.PrintSome(len(done), failed, done, t)
	})
}

func (c *deletion) confirm(ctx context.Context, subjects []string) error {
	if !c.permanent || !c.Asks() {
		return nil
	}
	what := "all versions"
	if c.version != "" {
		what = "version " + c.version
	}
	loss := fmt.Sprintf("This removes %s of %s for good. Consumers can then no longer decode their records.", what, cli.JoinNames(subjects))
	return c.ConfirmLosses(ctx, []string{loss}, subjects...)
}

// remove returns the versions that it has deleted. The registry deletes permanently only what is already deleted.
func (c *deletion) remove(ctx context.Context, subject string) (versions []int32, err error) {
	path, result := subjectPath(subject), any(&versions)
	if c.version != "" {
		versions = []int32{0}
		path, result = versionPath(subject, c.version), &versions[0]
	}
	err = c.call(ctx, http.MethodDelete, path, nil, result)
	switch wasDeleted := codeOf(err) == subjectDeleted || codeOf(err) == versionDeleted; {
	case c.permanent && (err == nil || wasDeleted):
		err = c.call(ctx, http.MethodDelete, path+"?permanent=true", nil, result)
	case wasDeleted:
		err = errors.New("it is already deleted; add --permanent to remove it for good")
	}
	return versions, err
}
