package scripts

import (
	"os"
	"slices"
	"strings"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/parse"
)

// mayBeEmpty are the kinds of values for which an empty one has a meaning. Any other empty value,
// usually from an unset shell variable, would select everything.
var mayBeEmpty = []string{"FILE", "TEXT", "NAME", "CLIENT"}

// add records one value of an option. Every value takes effect, or add returns an error.
func (c *call) add(o *option, value string) error {
	isOptional := o.value == "" || strings.HasPrefix(o.value, "[")
	if strings.TrimSpace(value) == "" && !isOptional && !slices.Contains(mayBeEmpty, o.value) {
		return command.Usagef("--%s is empty; give %s", o.name, o.value)
	}
	if parse.NamesPath(o.value) {
		var err error
		if value, err = parse.Path(value, os.LookupEnv); err != nil {
			return command.Usagef("--%s: %w", o.name, err)
		}
	}
	at := slices.IndexFunc(c.given, func(g givenOption) bool { return g.name == o.name })
	switch {
	case at < 0 || o.value == "" || o.repeatable:
	case strings.HasSuffix(strings.TrimSuffix(o.value, "]"), ",..."):
		c.given[at].value = strings.Trim(c.given[at].value+","+value, ",")
		return nil
	case strings.HasPrefix(o.value, "NAME=VALUE"):
		pairs := command.Assignments{}
		for _, pair := range append(c.texts(o.name), value) {
			name, text, _ := strings.Cut(pair, "=")
			if err := pairs.Add(name, text); err != nil {
				return err
			}
		}
	case c.given[at].value != value:
		return command.Usagef("--%s takes one value and already has %q", o.name, c.given[at].value)
	}
	c.given = append(c.given, givenOption{o.name, value})
	return nil
}
