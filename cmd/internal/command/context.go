package command

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/commandline"
	"github.com/stela-db/stela/internal/shell"
)

// A context's addresses and credentials belong together. The rules here keep its credentials from
// going to other addresses, and credentials for other clusters from going to its addresses.

var (
	addressFlags = []string{"brokers", "http", "gateway"}
	loginFlags   = []string{"user", "password-file", "token-file", "sasl-mechanism"}
)

// IsBelow reports whether cmd is one of the commands, given as "cluster up", or a subcommand of one.
func IsBelow(cmd *cobra.Command, commands ...string) bool {
	return slices.ContainsFunc(commands, func(name string) bool {
		return strings.HasPrefix(cmd.CommandPath()+" ", cmd.Root().Name()+" "+name+" ")
	})
}

// RejectContext is for commands that never use a context, such as those that start servers.
func RejectContext(cmd *cobra.Command) error {
	if flag := cmd.Flag("context"); SourceOf(flag) == CommandLine && flag.Value.String() != NoContext {
		return Usagef("'%s' uses no saved context; leave out --context", cmd.CommandPath())
	}
	return nil
}

// NamedContext returns the context that a setting names, or "". All programs heed STELA_CONTEXT.
func NamedContext(cmd *cobra.Command, getenv func(string) (string, bool)) (string, Source) {
	flag := cmd.Flag("context")
	if name, ok := getenv("STELA_CONTEXT"); ok && name != "" && SourceOf(flag) < Environment {
		return name, Environment
	}
	return flag.Value.String(), SourceOf(flag)
}

// ApplyContext sets the flags for the connection from the named or the current context. It runs
// after ApplySettings. Settings from a weaker source than the one that names the context are
// dropped, because they were written for another cluster.
func (l *Login) ApplyContext(cmd *cobra.Command, prefix string, getenv func(string) (string, bool)) error {
	name, source := NamedContext(cmd, getenv)
	if cmd.HasSubCommands() || IsBelow(cmd, "help", "completion", cobra.ShellCompRequestCmd) ||
		name == NoContext || name == "" && strongest(cmd, addressFlags...) != nil {
		return nil
	}
	contexts, err := ReadContexts(getenv)
	if err != nil {
		return err
	}
	if name = cmp.Or(name, contexts.Current); name == "" {
		return nil
	}
	saved, err := contexts.Find(name)
	if err != nil {
		return err
	}
	values := map[string][]string{
		"brokers": saved.Brokers, "http": saved.HTTP, "gateway": strings.Fields(string(saved.Gateway)), "certs": {saved.Certs}, "user": {saved.User},
		"password-file": {saved.PasswordFile}, "token-file": {saved.TokenFile}, "sasl-mechanism": {cmp.Or(saved.Mechanism, client.ScramSHA256)},
	}
	if foreign := foreignAddress(cmd, values, source); foreign != nil && SourceOf(foreign) > source {
		return nil
	} else if foreign != nil {
		return Usagef("%s names an address that context %s does not have; give only one of the two, or add the address with 'stela context set'",
			settingName(foreign, prefix), name)
	}
	if source == Unset {
		if setting := credentialSetting(cmd, prefix, getenv); setting != "" {
			return Usagef("%s may be meant for another cluster than that of the current context; add --context %s or --context %s", setting, name, NoContext)
		}
	}
	l.context, l.password, l.ignoresEnvironment = name, saved.Password, source > Environment
	if saved.Password != "" {
		commandline.WarnAboutSecret(cmd.ErrOrStderr(), nil, contexts.Path)
	}
	// Another login replaces the saved one, so that one user is never tried with another's password.
	if other := strongest(cmd, "user", "token-file"); other != nil && SourceOf(other) >= source && other.Value.String() != saved.User {
		l.password = ""
		for _, flag := range loginFlags {
			values[flag] = []string{cmd.Flag(flag).DefValue}
		}
	}
	return setFromContext(cmd, name, values, source)
}

// strongest returns the one of the flags that has the strongest source, or nil if none is set.
func strongest(cmd *cobra.Command, names ...string) (found *pflag.Flag) {
	for _, name := range names {
		if flag := cmd.Flag(name); SourceOf(flag) > SourceOf(found) {
			found = flag
		}
	}
	return found
}

// foreignAddress returns a flag from source or a stronger one with an address outside the context.
func foreignAddress(cmd *cobra.Command, saved map[string][]string, source Source) *pflag.Flag {
	var foreign []string
	for _, name := range addressFlags {
		flag := cmd.Flag(name)
		if SourceOf(flag) >= max(source, ConfigFile) && slices.ContainsFunc(Addresses(flag), func(a string) bool { return !slices.Contains(saved[name], a) }) {
			foreign = append(foreign, name)
		}
	}
	return strongest(cmd, foreign...)
}

// Addresses returns the values of a flag that takes addresses separated by commas.
func Addresses(flag *pflag.Flag) []string {
	text := flag.Value.String()
	if list, ok := flag.Value.(pflag.SliceValue); ok {
		text = strings.Join(list.GetSlice(), ",")
	}
	return strings.Fields(strings.ReplaceAll(text, ",", " "))
}

// credentialSetting returns the name of a setting that gives credentials, or "".
func credentialSetting(cmd *cobra.Command, prefix string, getenv func(string) (string, bool)) string {
	if flag := cmp.Or(strongest(cmd, loginFlags...), strongest(cmd, "certs")); flag != nil {
		return settingName(flag, prefix)
	}
	for _, variable := range []string{prefix + "PASSWORD", prefix + "TOKEN"} {
		if value, ok := getenv(variable); ok && value != "" {
			return variable
		}
	}
	return ""
}

// setFromContext sets each flag, unless it is set from source or a stronger one.
func setFromContext(cmd *cobra.Command, context string, values map[string][]string, source Source) error {
	for _, name := range slices.Concat(addressFlags, loginFlags, []string{"certs"}) {
		flag := cmd.Flag(name)
		// An empty address stands for the default one, which may be in another cluster.
		lacksAddress := func() bool { return slices.Contains(addressFlags, name) && len(Addresses(flag)) == 0 }
		if flag == nil || SourceOf(flag) >= max(source, ConfigFile) && !lacksAddress() {
			continue
		}
		var err error
		if list, ok := flag.Value.(pflag.SliceValue); ok {
			err = list.Replace(values[name])
		} else {
			err = flag.Value.Set(strings.Join(values[name], ","))
		}
		if lacksAddress() {
			err = WithHint(errors.New("no address is saved"), "add it with 'stela context set %s --%s ADDRESS', or use --context %s", shell.Argument(context), name, NoContext)
		}
		if err != nil {
			return fmt.Errorf("context %s: %s: %w", context, name, err)
		}
		flag.Changed = true
	}
	return nil
}
