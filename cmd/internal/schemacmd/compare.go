package schemacmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/schemas"
)

// A difference is something that the old registry has, and that Stela's lacks or has with another value.
type difference struct {
	Subject string `json:"subject,omitempty"` // empty for a global setting
	What    string `json:"what"`
	Old     string `json:"old"`
	Stela   string `json:"stela"`
}

// absent stands for a setting or a version that a registry does not have.
const absent = "-"

// A getter decodes a registry's response. It leaves the result alone if the registry has no such thing.
type getter func(ctx context.Context, path string, result any) error

type comparison struct {
	schemaCommand
	old         getter
	differences []difference
}

func newCompare(g *cli.Globals) *cobra.Command {
	c := &comparison{Globals: g, differences: []difference{}}
	var flags cli.RegistryFlags
	cmd := &cobra.Command{
		Use:   "compare --schema-registry URL",
		Short: "List the settings and versions of another registry that the built-in one lacks",
		Long: `Compare another schema registry with the built-in one before you move its clients.
List each setting and each version that would be lost, and exit with status 1 if
there is one. That includes the settings in the other registry's properties file,
which no link copies. The command changes nothing.`,
		Example: `  stela schema compare --schema-registry http://registry:8081`,
		Args:    cobra.NoArgs,
	}
	flags.Add(cmd.Flags())
	cmd.Flags().Lookup("schema-registry").Usage = "compare with the schema registry at this `URL`"
	return c.complete(cmd, func(ctx context.Context, _ []string) error {
		config, err := flags.Config(g.Getenv)
		if err != nil {
			return err
		} else if config == nil {
			return command.Usagef("name the other registry with --schema-registry")
		}
		c.old = func(ctx context.Context, path string, result any) error {
			return schemas.Get(ctx, *config, path, result)
		}
		return c.run(ctx)
	})
}

func (c *comparison) own(ctx context.Context, path string, result any) error {
	if err := c.get(ctx, path, result); !strings.HasPrefix(codeOf(err), "404") {
		return err
	}
	return nil
}

func (c *comparison) run(ctx context.Context) error {
	// No registry lists the subjects that have only settings, such as an alias, but the copied topic names them.
	var subjects, configured []string
	if err := cmp.Or(c.old(ctx, "/subjects?deleted=true", &subjects), c.own(ctx, "/subjects?configured=true", &configured)); err != nil {
		return err
	}
	if subjects == nil {
		return command.Usagef("--schema-registry does not list its subjects; check the path in its URL")
	}
	all := slices.Concat([]string{""}, subjects, configured)
	slices.Sort(all)
	for _, subject := range slices.Compact(all) {
		if err := cmp.Or(c.compareSettings(ctx, subject), c.compareVersions(ctx, subject)); err != nil {
			return err
		}
	}
	t := &command.Table{Header: []string{"SUBJECT", "WHAT", "OLD", "STELA"}}
	for _, d := range c.differences {
		t.Add(cmp.Or(d.Subject, "(global)"), d.What, fmt.Sprintf("%.80s", d.Old), fmt.Sprintf("%.80s", d.Stela))
	}
	if len(c.differences) == 0 {
		t = &command.Table{}
		t.Add("the built-in registry has all settings and versions of the other one")
	}
	if err := c.Print(c.differences, t); err != nil || len(c.differences) == 0 {
		return err
	}
	return errors.New("the registries differ; set a level or a mode through the old registry's API, so that the link copies it, or set it here after the move")
}

func (c *comparison) note(subject, what, old, own string) {
	if old != own {
		c.differences = append(c.differences, difference{subject, what, cmp.Or(old, absent), cmp.Or(own, absent)})
	}
}

// sameAsUnset has the settings whose value, besides false and empty ones, asks for what the built-in registry always does.
var sameAsUnset = map[string]string{"validateNewSchemas": "true", "normalize": "true", "compatibilityPolicy": "LENIENT", "mode": "READWRITE"}

// settingsOf returns the config and the mode that a registry has for a subject itself, or for all.
func settingsOf(ctx context.Context, get getter, subject string) (map[string]string, error) {
	values, settings := map[string]json.RawMessage{}, map[string]string{}
	scope := strings.TrimSuffix("/"+url.PathEscape(subject), "/")
	if err := cmp.Or(get(ctx, "/config"+scope, &values), get(ctx, "/mode"+scope, &values)); err != nil {
		return nil, err
	}
	for name, value := range values {
		text := strings.Trim(string(value), `"`)
		if name == "validateNewSchemas" && text == "false" || !slices.Contains([]string{"", "null", "false", "{}", sameAsUnset[name]}, text) {
			settings[name] = text
		}
	}
	return settings, nil
}

func (c *comparison) compareSettings(ctx context.Context, subject string) error {
	old, err := settingsOf(ctx, c.old, subject)
	if err != nil {
		return err
	}
	own, err := settingsOf(ctx, c.own, subject)
	if err != nil {
		return err
	}
	// Some registries respond with the level that applies, even if the subject has none of its own.
	const level = "compatibilityLevel"
	if subject != "" && old[level] != own[level] {
		var oldApplied, ownApplied struct{ CompatibilityLevel string }
		path := "/config/" + url.PathEscape(subject) + "?defaultToGlobal=true"
		if err := cmp.Or(c.old(ctx, path, &oldApplied), c.own(ctx, path, &ownApplied)); err != nil {
			return err
		}
		old[level], own[level] = cmp.Or(old[level], oldApplied.CompatibilityLevel), ownApplied.CompatibilityLevel
	}
	for _, name := range slices.Sorted(maps.Keys(old)) {
		c.note(subject, name, old[name], own[name])
	}
	return nil
}

func (c *comparison) compareVersions(ctx context.Context, subject string) error {
	var numbers []int
	if subject == "" {
		return nil
	} else if err := c.old(ctx, subjectPath(subject)+"/versions?deleted=true", &numbers); err != nil {
		return err
	}
	for _, number := range numbers {
		var old, own struct {
			ID       int
			Metadata struct{ Properties map[string]string }
		}
		path, what := versionPath(subject, strconv.Itoa(number))+"?deleted=true", fmt.Sprint("version ", number)
		if err := cmp.Or(c.old(ctx, path, &old), c.own(ctx, path, &own)); err != nil {
			return err
		}
		if own.ID == 0 {
			c.note(subject, what, fmt.Sprint("id ", old.ID), "")
			continue
		}
		c.note(subject, what, fmt.Sprint("id ", old.ID), fmt.Sprint("id ", own.ID))
		for _, name := range slices.Sorted(maps.Keys(old.Metadata.Properties)) {
			// Confluent's registry encrypts sensitive properties in its topic, and this command must not print them.
			if old.Metadata.Properties[name] != own.Metadata.Properties[name] {
				c.note(subject, what+", property "+name, "a value", "another value")
			}
		}
	}
	return nil
}
