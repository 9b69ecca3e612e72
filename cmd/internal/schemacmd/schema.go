package schemacmd

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/retry"
)

// The registry's error codes that the commands act on.
const (
	noSubject      = "40401"
	noVersion      = "40402"
	subjectDeleted = "40404"
	versionDeleted = "40406"
)

const (
	latest     = "latest"
	retryPause = 250 * time.Millisecond
)

// New returns the command 'stela schema'.
func New(g *cli.Globals) *cobra.Command {
	cmd := cli.NewParent("schema", "List, register, check and delete the schemas in the built-in registry",
		newList(g), newShow(g), newRegister(g), newCheck(g), newCompatibility(g), newCompare(g), newDelete(g))
	cmd.Long = `The schema registry keeps Avro, Protobuf and JSON schemas. A subject has the
versions of one schema; that of a topic's values is TOPIC-value. Turn the
registry on with 'stela cluster config set schema.registry.enable=true'.`
	return cmd
}

// A version is one version of a subject, as the registry and --output spell it.
type version struct {
	Subject    string      `json:"subject,omitempty"`
	Version    int         `json:"version,omitempty"`
	ID         int         `json:"id,omitempty"`
	GUID       string      `json:"guid,omitempty"`
	Type       string      `json:"schemaType,omitempty"` // The registry leaves out AVRO.
	References []reference `json:"references,omitempty"`
	Schema     string      `json:"schema,omitempty"`
	Deleted    bool        `json:"deleted,omitempty"`
}

func (v *version) status() string {
	if v.Deleted {
		return "deleted"
	}
	return "active"
}

type reference struct {
	Name    string `json:"name"`
	Subject string `json:"subject"`
	Version int    `json:"version"`
}

// A schemaCommand has what the subcommands of 'stela schema' share.
type schemaCommand struct {
	*cli.Globals
	registry *cli.BuiltInRegistry // set while the command runs
}

// complete makes cmd call run with a client.
func (c *schemaCommand) complete(cmd *cobra.Command, run func(ctx context.Context, args []string) error) *cobra.Command {
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if slices.Contains(args, "") {
			return command.Usagef("an argument is empty")
		}
		if c.registry, err = c.BuiltInRegistry(); err != nil {
			return err
		}
		defer c.registry.CloseIdleConnections()
		return run(cmd.Context(), args)
	}
	return cmd
}

// call repeats a request while the cluster elects a leader. That is safe, because a repeated change
// finds its own result.
func (c *schemaCommand) call(ctx context.Context, method, path string, body, result any) error {
	ctx, cancel := context.WithTimeout(ctx, cli.ResponseTimeout)
	defer cancel()
	progress := time.AfterFunc(cli.ProgressAfter, func() { fmt.Fprintf(c.Err, "waiting for the cluster, for up to %v\n", cli.ResponseTimeout) })
	defer progress.Stop()
	return retry.For(ctx, cli.ResponseTimeout, retryPause, func() (bool, error) {
		switch err := c.registry.Call(ctx, method, path, body, result); {
		case codeOf(err) == noSubject:
			return true, command.WithHint(err, "list subjects with 'stela schema list'")
		case codeOf(err) == noVersion:
			return true, command.WithHint(err, "'stela schema show' lists a subject's versions")
		case cli.HTTPStatus(err) == http.StatusServiceUnavailable:
			return false, command.WithHint(err, "check 'stela cluster status'")
		default:
			return true, err
		}
	})
}

func (c *schemaCommand) get(ctx context.Context, path string, result any) error {
	return c.call(ctx, http.MethodGet, path, nil, result)
}

// noteIfNew keeps a misspelled subject from passing unnoticed.
func (c *schemaCommand) noteIfNew(ctx context.Context, subject, consequence string) {
	if err := c.get(ctx, subjectPath(subject)+"/versions", new([]int)); codeOf(err) == noSubject {
		fmt.Fprintln(c.Err, cli.NoteLine("subject %s has no versions, %s", subject, consequence))
	}
}

// codeOf returns the registry's code of an error, or "".
func codeOf(err error) string {
	if status, ok := errors.AsType[*client.StatusError](err); ok {
		return status.Kind
	}
	return ""
}

func subjectPath(subject string) string { return "/subjects/" + url.PathEscape(subject) }

func versionPath(subject, number string) string { return subjectPath(subject) + "/versions/" + number }

func isNumber(text string) bool {
	number, err := strconv.ParseUint(text, 10, 31)
	return err == nil && number > 0
}

func checkVersion(text string) error {
	if text != latest && !isNumber(text) {
		return command.Usagef("--version is %q; use latest or a number from 1", text)
	}
	return nil
}
