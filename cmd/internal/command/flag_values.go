package command

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// ReadValuesAsMeant makes the flags of cmd and its subcommands read 010 as ten, where pflag would
// read an octal number, and expand ~ in paths.
func ReadValuesAsMeant(cmd *cobra.Command, getenv func(string) (string, bool)) {
	cmd.LocalFlags().VisitAll(func(flag *pflag.Flag) {
		slice, isSlice := flag.Value.(pflag.SliceValue)
		switch kind := flag.Value.Type(); {
		case kind == "string" && IsPath(flag):
			flag.Value = pathValue{flag.Value, getenv}
		case !strings.HasPrefix(strings.TrimPrefix(kind, "u"), "int"):
		case isSlice:
			flag.Value = decimalSlice{decimal{flag.Value}, slice}
			flag.DefValue = strings.Trim(flag.DefValue, "[]") // Help omits "[]" only for pflag's own types.
		default:
			flag.Value = decimal{flag.Value}
		}
	})
	for _, child := range cmd.Commands() {
		ReadValuesAsMeant(child, getenv)
	}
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

// IsPath reports whether the help text of a flag calls its value a file or a directory.
func IsPath(flag *pflag.Flag) bool {
	name, _ := pflag.UnquoteUsage(flag)
	return name == "file" || name == "directory"
}

type pathValue struct {
	pflag.Value
	getenv func(string) (string, bool)
}

// Set implements pflag.Value.
func (p pathValue) Set(text string) error {
	path, err := expandPath(text, p.getenv)
	if err != nil {
		return err
	}
	return p.Value.Set(path)
}

var leadingVariable = regexp.MustCompile(`^(?:~|\$(\w+)|\$\{(\w+)\})(/|$)`)

// expandPath replaces ~ or $NAME at the start of a path. No shell does that for a file, for a quoted
// variable or after --flag=.
func expandPath(path string, getenv func(string) (string, bool)) (string, error) {
	found := leadingVariable.FindStringSubmatch(path)
	if found == nil && !strings.HasPrefix(path, "~") {
		return path, nil
	}
	// Expanding the path would leave the data in such a directory behind without a word.
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("%s exists below the working directory; write ./%[1]s to use it, or move it away", path)
	}
	if found == nil {
		return "", fmt.Errorf("%s names another user's home directory; write the full path", path)
	}
	name := cmp.Or(found[1], found[2], "HOME")
	value, _ := getenv(name)
	if value == "" {
		return "", fmt.Errorf("%s needs the variable %s, which is not set; write the full path", path, name)
	}
	return value + found[3] + path[len(found[0]):], nil
}
