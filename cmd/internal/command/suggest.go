package command

import (
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// A Habit is a spelling from another tool, with this program's own.
type Habit struct {
	// In is the command in which the habit occurs, as in "stela topic", or "" for any that has Own.
	In string
	// Words are the other tool's commands and flags, separated by spaces.
	Words string
	// Own is a subcommand ("list"), a full command ("stela consume"), a flag with any further text
	// ("--to start"), or an argument as the usage line has it ("TOPIC").
	Own string
}

// Habits are searched in their order.
type Habits []Habit

// Suggest makes the errors about an unknown command or flag below root name the right one: that of a
// habit, or else one that is spelled almost alike. The command still fails, so that no habit becomes API.
func (h Habits) Suggest(root *cobra.Command) {
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		unknown, ok := errors.AsType[*pflag.NotExistError](err)
		switch args := cmd.Flags().Args(); {
		case cmd.HasSubCommands() && len(args) > 0: // The flag is meant for a command that does not exist.
			return cmd.ValidateArgs(args)
		case !ok:
			return Usage(err)
		case unknown.GetSpecifiedShortnames() != "":
			return Usage(h.Explain(cmd, "-"+unknown.GetSpecifiedName(), err))
		}
		return Usage(h.Explain(cmd, "--"+unknown.GetSpecifiedName(), err))
	})
	h.suggestCommands(root)
}

func (h Habits) suggestCommands(cmd *cobra.Command) {
	if !cmd.HasSubCommands() {
		return
	}
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		return Usage(withCommand(cobra.NoArgs(cmd, args), h.command(cmd, args...)))
	}
	for _, child := range cmd.Commands() {
		h.suggestCommands(child)
	}
}

// Explain adds to an error about a flag of cmd what the user has probably meant by that flag.
func (h Habits) Explain(cmd *cobra.Command, flag string, err error) error {
	for own := range h.spellings(cmd, flag) {
		switch first, _, _ := strings.Cut(own, " "); {
		case strings.HasPrefix(first, "--") && cmd.Flag(strings.Trim(first, "-,")) != nil:
			return WithHint(err, "try %s", own)
		case hasArgument(cmd, own):
			return WithHint(err, "give the %s as an argument, as in '%s'", strings.ToLower(own), synopsis(cmd))
		}
	}
	// Kafka's scripts and kcat have flags, such as --list and -C, in place of commands.
	if meant := h.command(cmd, flag); meant != nil {
		return withCommand(err, meant)
	}
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	if name, ok := misspelled(strings.TrimLeft(flag, "-"), names); ok {
		return WithHint(err, "try --%s", name)
	}
	return err
}

// spellings yields Own of each habit that has a word in cmd.
func (h Habits) spellings(cmd *cobra.Command, word string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, habit := range h {
			applies := habit.In == "" || habit.In == cmd.CommandPath()
			if applies && slices.Contains(strings.Fields(habit.Words), word) && !yield(habit.Own) {
				return
			}
		}
	}
}

// command returns the command that the words after cmd probably mean, or nil.
func (h Habits) command(cmd *cobra.Command, words ...string) (meant *cobra.Command) {
	for _, word := range words {
		if cmd = h.subcommand(cmd, word); cmd == nil {
			break
		}
		if cmd.HasParent() {
			meant = cmd
		}
	}
	return meant
}

// subcommand returns the command that one word after cmd probably means, or nil.
func (h Habits) subcommand(cmd *cobra.Command, word string) *cobra.Command {
	if !cmd.HasSubCommands() {
		return nil
	}
	for own := range h.spellings(cmd, word) {
		from, path := cmd, strings.Fields(own)
		if path[0] == cmd.Root().Name() {
			from, path = cmd.Root(), path[1:]
		}
		if found, rest, err := from.Find(path); err == nil && len(rest) == 0 {
			return found
		}
	}
	children := map[string]*cobra.Command{}
	for _, child := range cmd.Commands() {
		if child.IsAvailableCommand() {
			children[child.Name()] = child
		}
	}
	if child := children[strings.TrimPrefix(word, "--")]; child != nil || strings.HasPrefix(word, "-") {
		return child
	}
	name, _ := misspelled(word, slices.Sorted(maps.Keys(children)))
	return children[name]
}

// misspelled returns the name from which a word differs by one edit, or by two if the word is long. A single
// letter is near too many names.
func misspelled(word string, names []string) (name string, ok bool) {
	name = Nearest(word, names)
	if editDistance(word, name) > min(2, (len(word)+1)/4) {
		return "", false
	}
	return name, name != ""
}

func hasArgument(cmd *cobra.Command, name string) bool {
	arguments, _, _ := strings.Cut(cmd.Use, " --")
	return slices.ContainsFunc(strings.Fields(arguments)[1:], func(word string) bool { return strings.Trim(word, "[].") == name })
}

func withCommand(err error, meant *cobra.Command) error {
	if err == nil || meant == nil {
		return err
	}
	return WithHint(err, "try '%s'", synopsis(meant))
}

// synopsis returns the usage line of cmd without its optional flags.
func synopsis(cmd *cobra.Command) string { return strings.Replace(cmd.UseLine(), " [flags]", "", 1) }
