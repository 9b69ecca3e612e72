package command

import (
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/stela-db/stela/internal/parse"
)

// ReadValuesAsMeant makes the flags of cmd and its subcommands read 010 as ten, where pflag would
// read an octal number, and read durations and paths with the package parse.
func ReadValuesAsMeant(cmd *cobra.Command, getenv func(string) (string, bool)) {
	cmd.LocalFlags().VisitAll(func(flag *pflag.Flag) {
		slice, isSlice := flag.Value.(pflag.SliceValue)
		switch kind := flag.Value.Type(); {
		case kind == "string" && IsPath(flag):
			flag.Value = pathValue{flag.Value, getenv}
		case kind == "duration":
			flag.Value = durationValue{flag.Value}
			if flag.DefValue == "0s" { // Help omits this default only for pflag's own type.
				flag.DefValue = "0"
			}
		case !strings.HasPrefix(strings.TrimPrefix(kind, "u"), "int"):
		case isSlice:
			flag.Value = decimalSlice{decimal{flag.Value}, slice}
			flag.DefValue = strings.Trim(flag.DefValue, "[]") // Help omits "[]" only for pflag's own types.
		default:
			flag.Value = decimal{flag.Value}
		}
	})
	expandArguments(cmd, getenv)
	for _, child := range cmd.Commands() {
		ReadValuesAsMeant(child, getenv)
	}
}

// expandArguments expands the arguments that the usage line of cmd calls paths.
func expandArguments(cmd *cobra.Command, getenv func(string) (string, bool)) {
	usage, _, _ := strings.Cut(cmd.Use, " --")
	run, words := cmd.RunE, strings.Fields(usage)
	if run == nil || len(words) < 2 {
		return
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		for i := range args {
			if !parse.NamesPath(words[min(i+1, len(words)-1)]) {
				continue
			}
			if args[i], err = parse.Path(args[i], getenv); err != nil {
				return Usage(err)
			}
		}
		return run(cmd, args)
	}
}

type durationValue struct{ pflag.Value }

// Set implements pflag.Value.
func (d durationValue) Set(text string) error {
	duration, err := parse.Duration(text)
	if err != nil {
		return err
	}
	return d.Value.Set(duration.String())
}

type decimal struct{ pflag.Value }

type decimalSlice struct {
	decimal
	pflag.SliceValue
}

var leadingZeros = regexp.MustCompile(`\b0+(\d)`)

// Set implements pflag.Value.
func (d decimal) Set(text string) error {
	return d.Value.Set(leadingZeros.ReplaceAllString(text, "$1"))
}

// IsPath reports whether the help text of a flag calls its value a file, directory or location.
func IsPath(flag *pflag.Flag) bool {
	name, _ := pflag.UnquoteUsage(flag)
	return parse.NamesPath(name)
}

type pathValue struct {
	pflag.Value
	getenv func(string) (string, bool)
}

// Set implements pflag.Value.
func (p pathValue) Set(text string) error {
	path, err := parse.Path(text, p.getenv)
	if err != nil {
		return err
	}
	return p.Value.Set(path)
}
