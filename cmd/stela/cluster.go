package main

import "github.com/spf13/cobra"

func newCluster(g *globalFlags) *cobra.Command {
	return newParentCommand("cluster", "Run a local cluster, or show the state of a cluster", newClusterUp(g), newClusterStatus(g),
		newClusterRemove(g), newClusterDrain(g), newClusterResume(g))
}
