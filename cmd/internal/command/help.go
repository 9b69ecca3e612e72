package command

import (
	"fmt"
	"path"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// HelpWidth is the maximum width of help texts in columns.
const HelpWidth = 100

// WrapHelp wraps the flag descriptions of cmd and its subcommands. It edits cobra's default text
// instead of setting a template, because a reachable template makes the linker keep every method.
func WrapHelp(cmd *cobra.Command) {
	unwrapped := cmd.UsageFunc()
	cmd.SetUsageFunc(func(c *cobra.Command) error {
		var text strings.Builder
		out := c.OutOrStderr()
		c.SetOut(&text)
		err := unwrapped(c)
		c.SetOut(out)
		inherited := c.InheritedFlags()
		usage := strings.Replace(text.String(), c.LocalFlags().FlagUsages(), localUsages(c), 1)
		usage = strings.Replace(usage, inherited.FlagUsages(), inherited.FlagUsagesWrapped(HelpWidth), 1)
		fmt.Fprint(out, usage)
		return err
	})
}

// flagGroups is the annotation in which a command lists its groups of flags, each after a line break,
// and in which a flag names its group.
const flagGroups = "flag-groups"

// GroupFlags gives the flags whose names match a pattern, such as "log-*", a section of their own in the help.
func GroupFlags(cmd *cobra.Command, title string, patterns ...string) {
	if cmd.Annotations == nil {
		cmd.Annotations = map[string]string{}
	}
	cmd.Annotations[flagGroups] += "\n" + title
	cmd.Flags().VisitAll(func(flag *pflag.Flag) {
		for _, pattern := range patterns {
			if matches, _ := path.Match(pattern, flag.Name); matches {
				_ = cmd.Flags().SetAnnotation(flag.Name, flagGroups, []string{title}) // The flag exists.
			}
		}
	})
}

// localUsages describes the flags without a group, and then each group.
func localUsages(cmd *cobra.Command) string {
	var text strings.Builder
	for title := range strings.SplitSeq(cmd.Annotations[flagGroups], "\n") {
		group := pflag.NewFlagSet(title, pflag.ContinueOnError)
		group.SortFlags = cmd.Flags().SortFlags
		cmd.LocalFlags().VisitAll(func(flag *pflag.Flag) {
			if strings.Join(flag.Annotations[flagGroups], "") == title {
				group.AddFlag(flag)
			}
		})
		if title != "" {
			fmt.Fprintf(&text, "\n%s Flags:\n", title)
		}
		text.WriteString(group.FlagUsagesWrapped(HelpWidth))
	}
	return text.String()
}
