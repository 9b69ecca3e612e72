package command

import (
	"fmt"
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
		usage := text.String()
		for _, flags := range []*pflag.FlagSet{c.LocalFlags(), c.InheritedFlags()} {
			usage = strings.Replace(usage, flags.FlagUsages(), flags.FlagUsagesWrapped(HelpWidth), 1)
		}
		fmt.Fprint(out, usage)
		return err
	})
}
