package schemacmd

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

// noConfig is the registry's error code for a subject without a level of its own.
const noConfig = "40408"

var levels = []string{"BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE"}

type compatibility struct {
	schemaCommand
	set           string
	reset, global bool
}

func newCompatibility(g *cli.Globals) *cobra.Command {
	c := &compatibility{Globals: g}
	cmd := &cobra.Command{
		Use:   "compatibility [SUBJECT]",
		Short: "Show or set which changes a subject accepts",
		Long: `Show or set the compatibility level of a subject. A subject without a level of its
own has the global one.

  BACKWARD   the new schema reads the records of the latest version (the default)
  FORWARD    the latest version reads the records of the new schema
  FULL       both
  NONE       any change is accepted

With the suffix _TRANSITIVE, the first three check all versions.`,
		Example: `  stela schema compatibility orders-value
  stela schema compatibility orders-value --set FULL_TRANSITIVE
  stela schema compatibility --global --set FULL`,
		Args: cobra.MaximumNArgs(1),
	}
	flags := cmd.Flags()
	flags.StringVar(&c.set, "set", "", "set this `level`")
	flags.BoolVar(&c.reset, "reset", false, "remove the level, so that the global one or the default applies")
	flags.BoolVar(&c.global, "global", false, "show or change the global level instead of a subject's")
	return c.complete(cmd, func(ctx context.Context, args []string) error {
		if err := cli.OnlyOne(cmd, "set", "reset"); err != nil {
			return err
		}
		if (len(args) == 1) == c.global {
			return command.Usagef("give either a subject or --global")
		}
		if len(args) == 1 && slices.Contains(levels, levelOf(args[0])) && !flags.Changed("set") && !c.reset {
			return command.Usagef("%s is a level; to set it, give --set %[1]s with a subject or --global", args[0])
		}
		level := levelOf(c.set)
		if flags.Changed("set") && !slices.Contains(levels, level) {
			return command.Usagef("--set is %q; use one of %s", c.set, strings.Join(levels, ", "))
		}
		return c.run(ctx, strings.Join(args, ""), level)
	})
}

func levelOf(text string) string { return strings.ToUpper(strings.ReplaceAll(text, "-", "_")) }

// run takes an empty subject for the global level, and an empty level to set none.
func (c *compatibility) run(ctx context.Context, subject, level string) (err error) {
	path := strings.TrimSuffix("/config/"+url.PathEscape(subject), "/")
	switch {
	case level != "":
		err = c.call(ctx, http.MethodPut, path, map[string]string{"compatibility": level}, new(any))
	case c.reset:
		err = c.call(ctx, http.MethodDelete, path, nil, new(any))
	}
	if err != nil && codeOf(err) != noConfig && codeOf(err) != noSubject {
		return err
	}
	var config struct{ CompatibilityLevel string }
	source := "subject"
	err = c.get(ctx, path, &config)
	if c.global {
		source = "global"
	} else if codeOf(err) == noConfig || err == nil && config.CompatibilityLevel == "" {
		source, err = "global", c.get(ctx, path+"?defaultToGlobal=true", &config)
	}
	if err != nil {
		return err
	}
	if !c.global {
		c.noteIfNew(ctx, subject, "so check its spelling")
	}
	t := &command.Table{Header: []string{"COMPATIBILITY", "SOURCE"}}
	t.Add(config.CompatibilityLevel, source)
	return c.Print(map[string]string{"compatibility": config.CompatibilityLevel, "source": source}, t)
}
