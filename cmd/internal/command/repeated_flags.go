package command

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// subjects are the flags that name what a command reads or writes, so that two values look as if
// both apply. For any other flag the last value wins, which wrapper scripts and aliases rely on.
var subjects = []string{
	"topic", "group", "key", "partition", "offset", "offsets", "to", "kind", "from-disk",
	"id", "type", "source", "customer", "client", "service",
}

// selectors are the flags that narrow what a command acts on. An empty value, usually from an unset
// shell variable, must not count as leaving the flag out.
var selectors = []string{"topic", "group", "transactional-id", "host", "key", "role", "context"}

// optional are the flags with a selector's name for which an empty value selects nothing.
var optional = []string{"consume --group", "submit --key"}

// RejectLostValues makes cmd and its subcommands fail instead of dropping a value: the second value
// of a subject that takes one, the second value for a key, or an empty selector.
func RejectLostValues(cmd *cobra.Command) {
	cmd.LocalFlags().VisitAll(func(flag *pflag.Flag) {
		switch {
		case isRepeatable(flag):
		case strings.HasPrefix(flag.Value.Type(), "stringTo"):
			flag.Value, flag.DefValue = &uniqueKeys{Value: flag.Value, seen: Assignments{}}, strings.Trim(flag.DefValue, "[]")
		case slices.Contains(subjects, flag.Name):
			flag.Value = &singleValue{Value: flag.Value}
		}
	})
	// Arguments are checked before the environment is read, where an empty variable means unset.
	if checkArguments := cmd.Args; checkArguments != nil {
		cmd.Args = func(cmd *cobra.Command, args []string) error {
			for _, name := range selectors {
				flag := cmd.Flag(name)
				if flag != nil && flag.Changed && isEmpty(flag.Value) && !slices.Contains(optional, cmd.Name()+" --"+name) {
					return Usagef("--%s is empty; give a value or leave the flag out", name)
				}
			}
			return checkArguments(cmd, args)
		}
	}
	for _, child := range cmd.Commands() {
		RejectLostValues(child)
	}
}

func isEmpty(value pflag.Value) bool {
	if list, ok := value.(pflag.SliceValue); ok {
		return len(list.GetSlice()) == 0 || slices.Contains(list.GetSlice(), "")
	}
	return value.String() == ""
}

// A singleValue is a flag that rejects a second, different value.
type singleValue struct {
	pflag.Value
	first *string
}

// Set implements pflag.Value.
func (v *singleValue) Set(text string) error {
	if v.first != nil && *v.first != text {
		return fmt.Errorf("the flag takes one value and already has %q", *v.first)
	}
	v.first = &text
	return v.Value.Set(text)
}

// uniqueKeys is a flag with key=value pairs that rejects a second value for a key.
type uniqueKeys struct {
	pflag.Value
	seen Assignments
}

// Set implements pflag.Value.
func (v *uniqueKeys) Set(text string) error {
	for pair := range strings.SplitSeq(text, ",") {
		if key, value, ok := strings.Cut(pair, "="); ok {
			if err := v.seen.Add(key, value); err != nil {
				return err
			}
		}
	}
	return v.Value.Set(text)
}

// Assignments collects the name=value pairs of a command line.
type Assignments map[string]string

// Add adds a pair, unless the name already has a different value. The error does not quote the
// values, which may be passwords.
func (a Assignments) Add(name, value string) error {
	if first, ok := a[name]; ok && first != value {
		return Usagef("%s is given twice with different values; keep one", name)
	}
	a[name] = value
	return nil
}
