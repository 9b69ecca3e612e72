package main

import "github.com/spf13/cobra"

func newDump(g *globalFlags) *cobra.Command {
	return newParentCommand("dump", "Inspect a stopped node's files (read-only)",
		newDumpSegment(g), newDumpIndex(g))
}
