package command

import (
	"strings"

	"github.com/spf13/pflag"
)

// A Source is where the value of a flag comes from.
type Source int

// The sources, from the weakest to the strongest.
const (
	Unset Source = iota
	ConfigFile
	Environment
	CommandLine
)

// ApplySettings leaves one of these annotations on each flag that it sets.
const (
	fromFile        = "from-file"
	fromEnvironment = "from-environment"
)

func markSource(flag *pflag.Flag, annotation string) {
	if flag.Annotations == nil {
		flag.Annotations = map[string][]string{}
	}
	flag.Annotations[annotation] = []string{"true"}
}

// SourceOf returns the source of a flag, which may be nil. An empty variable or key counts as unset.
func SourceOf(flag *pflag.Flag) Source {
	switch {
	case flag == nil || !flag.Changed:
		return Unset
	case flag.Annotations[fromEnvironment] == nil && flag.Annotations[fromFile] == nil:
		return CommandLine
	case isEmpty(flag.Value):
		return Unset
	case flag.Annotations[fromFile] != nil:
		return ConfigFile
	}
	return Environment
}

func variableOf(flag *pflag.Flag, prefix string) string {
	return prefix + strings.ToUpper(strings.ReplaceAll(flag.Name, "-", "_"))
}

// settingName returns a flag's name as the user wrote it.
func settingName(flag *pflag.Flag, prefix string) string {
	switch SourceOf(flag) {
	case Environment:
		return variableOf(flag, prefix)
	case ConfigFile:
		return "the key " + flag.Name + " in the config file"
	default:
		return "--" + flag.Name
	}
}
