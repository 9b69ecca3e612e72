package backupcmd

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/server/backup"
)

const withErasedFlag = "with-erased"

// AddWithErased adds the flag that lets a restore go on without an erasure that it cannot apply.
func AddWithErased(cmd *cobra.Command) {
	cmd.Flags().Bool(withErasedFlag, false, "go on if a later erasure cannot be applied, and list the streams to check")
	command.MarkConfirmations(cmd, withErasedFlag)
}

// WithErased returns the value of that flag.
func WithErased(cmd *cobra.Command) bool {
	allowed, _ := cmd.Flags().GetBool(withErasedFlag) // AddWithErased has defined it.
	return allowed
}

// OnUnerased keeps a restore from bringing erased events back unnoticed.
func OnUnerased(g *cli.Globals, cmd *cobra.Command) *func(topic string, e backup.Erasure) error {
	allowed, listed := WithErased(cmd), map[string]bool{}
	return new(func(topic string, e backup.Erasure) error {
		stream := fmt.Sprintf("stream %q of topic %s before version %d", e.Key, topic, e.Before)
		later := cmp.Or(e.Name, "of unknown name")
		switch {
		case listed[stream+" "+later]:
		case allowed:
			listed[stream+" "+later] = true
			fmt.Fprintf(g.Err, "warning: only if the later topic %s was converted or copied from this one, erase %s; an ordinary topic must be converted first\n", later, stream)
		default:
			return command.WithHint(fmt.Errorf("%s may have erased data, because its key was erased in the later topic %s", stream, later),
				"choose a later --at, or add --with-erased and check the listed streams; an unfinished --data directory may have erased bytes")
		}
		return nil
	})
}
