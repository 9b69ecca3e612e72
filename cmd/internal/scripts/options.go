package scripts

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/cmd/internal/command"
)

// An option of a script. Kafka's scripts take --name value and --name=value, and the beginning of a name if no other
// option begins with it.
type option struct {
	name  string
	value string // what it takes, for the help: "" nothing, "[NAME]" a value that may be left out, "NAME..." several
	help  string
	// repeatable says that the script applies each of several values. Lists and NAME=VALUE pairs may
	// always be repeated.
	repeatable bool
	// isWord: it is given without --, as the first words of some scripts.
	isWord bool
	alias  string // the option that this is another name of
	// refusal says why an option of Kafka's does not work here, and what to do.
	refusal string
}

func (o *option) String() string {
	if o.isWord {
		return o.name
	}
	return "--" + o.name
}

const noEffect = "has no effect here"

// connectionOptions are those of all scripts that administer a cluster.
var connectionOptions = []option{
	{name: "bootstrap-server", value: "HOST:PORT,...", help: "brokers to connect to"},
	{name: "command-config", value: "FILE", help: "a properties file that says how to log in"},
	{name: "bootstrap-controller", value: "HOST:PORT,...", refusal: "there are no separate controllers; use --bootstrap-server"},
	{name: "zookeeper", value: "URL", refusal: "there is no ZooKeeper; use --bootstrap-server"},
}

// generalOptions are those of all scripts.
var generalOptions = []option{
	{name: "help", help: "print this"},
	{name: "version", help: "print the version of Kafka whose options these are"},
}

func (s *script) all() []option { return slices.Concat(s.options, generalOptions) }

// A call is one command line of a script.
type call struct {
	script *script
	given  []givenOption
	in     io.Reader
	out    io.Writer // escapes control characters, except line feeds and tabs
	data   io.Writer // the same output for records and exports, which are escaped only on a terminal
	err    io.Writer

	unreachable *command.AddressWarning
	kafka       *kgo.Client // the client behind admin, for requests that kadm lacks
}

type givenOption struct {
	name, value string
}

func (s *script) parse(args []string) (*call, error) {
	c := &call{script: s}
	for len(args) > 0 {
		arg := args[0]
		args = args[1:]
		name, value, hasValue := strings.Cut(strings.TrimPrefix(arg, "--"), "=")
		isWord := slices.ContainsFunc(s.options, func(o option) bool { return o.isWord && o.name == arg })
		if (!isWord && !strings.HasPrefix(arg, "--")) || name == "" {
			return nil, command.Usagef("unexpected argument %q; options begin with --", arg)
		}
		o, err := s.option(name)
		if err != nil {
			return nil, err
		}
		if o.refusal != "" {
			return nil, command.Usagef("%s: %s", o, o.refusal)
		}
		if o.alias != "" {
			if o, err = s.option(o.alias); err != nil {
				return nil, err
			}
		}
		next := len(args) > 0 && !strings.HasPrefix(args[0], "--")
		switch {
		case o.value == "" && hasValue:
			return nil, command.Usagef("--%s takes no value", o.name)
		case o.value == "" || hasValue:
		case next:
			value, args = args[0], args[1:]
		case !strings.HasPrefix(o.value, "["):
			return nil, command.Usagef("--%s needs a value: %s", o.name, o.value)
		}
		if err := c.add(o, value); err != nil {
			return nil, err
		}
		for strings.HasSuffix(o.value, " ...") && len(args) > 0 && !strings.HasPrefix(args[0], "--") {
			if err := c.add(o, args[0]); err != nil {
				return nil, err
			}
			args = args[1:]
		}
	}
	return c, nil
}

// option finds an option by its name or the beginning of it.
func (s *script) option(name string) (*option, error) {
	var found []*option
	all := s.all()
	for i := range all {
		if all[i].name == name {
			return &all[i], nil
		}
		if strings.HasPrefix(all[i].name, name) {
			found = append(found, &all[i])
		}
	}
	switch len(found) {
	case 1:
		return found[0], nil
	case 0:
		names := make([]string, len(all))
		for i := range all {
			names[i] = all[i].name
		}
		return nil, command.Usagef("unknown option --%s, the nearest is --%s", name, command.Nearest(name, names))
	}
	return nil, command.Usagef("--%s can be --%s or --%s", name, found[0].name, found[1].name)
}

func (s *script) help(w io.Writer) {
	fmt.Fprintf(w, "%s: %s\n\nOptions:\n", s.name+suffix, s.summary)
	const helpColumn = 36
	for _, o := range s.all() {
		if o.refusal != "" || o.alias != "" {
			continue
		}
		line := "  " + strings.TrimSpace(o.String()+" "+o.value) + " "
		for i, word := range strings.Fields(o.help) {
			if i == 0 && len(line) > helpColumn || len(line)+1+len(word) > command.HelpWidth {
				fmt.Fprintln(w, strings.TrimRight(line, " "))
				line = ""
			}
			line = fmt.Sprintf("%-*s %s", helpColumn, line, word)
		}
		fmt.Fprintln(w, strings.TrimRight(line, " "))
	}
}

func (c *call) has(name string) bool {
	return slices.ContainsFunc(c.given, func(o givenOption) bool { return o.name == name })
}

// texts returns all values of an option.
func (c *call) texts(name string) []string {
	var all []string
	for _, o := range c.given {
		if o.name == name {
			all = append(all, o.value)
		}
	}
	return all
}

// text returns the value of an option, "" if it was not given.
func (c *call) text(name string) string {
	if all := c.texts(name); len(all) > 0 {
		return all[len(all)-1]
	}
	return ""
}

// number returns the value of an option as a number, or what it is if it was not given.
func (c *call) number(name string, otherwise int64) (int64, error) {
	if !c.has(name) {
		return otherwise, nil
	}
	n, err := strconv.ParseInt(c.text(name), 10, 64)
	if err != nil {
		return 0, command.Usagef("--%s is %q; give a number", name, c.text(name))
	}
	return n, nil
}

// action returns the only one of some options that was given, which says what to do.
func (c *call) action(names ...string) (string, error) {
	var given, all []string
	for _, name := range names {
		if c.has(name) {
			given = append(given, name)
		}
		o, err := c.script.option(name)
		if err != nil {
			return "", err
		}
		all = append(all, o.String())
	}
	if len(given) != 1 {
		return "", command.Usagef("give exactly one of %s", strings.Join(all, ", "))
	}
	return given[0], nil
}

// require returns an error unless all options were given.
func (c *call) require(names ...string) error {
	for _, name := range names {
		if c.text(name) == "" {
			return command.Usagef("--%s is missing", name)
		}
	}
	return nil
}
