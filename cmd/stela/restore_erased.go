package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/command"
)

const withErasedFlag = "with-erased"

func addWithErased(cmd *cobra.Command) {
	cmd.Flags().Bool(withErasedFlag, false, "go on if a later erasure cannot be applied, and list the streams to erase again")
}

// onUnerased keeps a restore from bringing erased events back unnoticed. only names a topic, or is "" for all.
func (g *globalFlags) onUnerased(cmd *cobra.Command, only string) *func(topic string, key []byte, before int64) error {
	allowed, _ := cmd.Flags().GetBool(withErasedFlag) // addWithErased has defined it.
	listed := map[string]bool{}
	return new(func(topic string, key []byte, before int64) error {
		stream := fmt.Sprintf("stream %q of topic %s before version %d", key, topic, before)
		switch {
		case only != "" && topic != only || listed[stream]:
		case allowed:
			listed[stream] = true
			fmt.Fprintf(g.Err, "warning: erase %s again, after converting the topic if it is an ordinary one\n", stream)
		default:
			return command.WithHint(fmt.Errorf("this point may bring back %s, whose key was erased after a conversion or in a later topic", stream),
				"choose a later --at, or add --with-erased and erase the listed streams again; an unfinished --data directory has erased bytes")
		}
		return nil
	})
}
