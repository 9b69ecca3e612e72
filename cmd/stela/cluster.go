package main

import "github.com/spf13/cobra"

func newCluster(g *globalFlags) *cobra.Command {
	return newParentCommand("cluster", "Run a local cluster, or check, configure and change a cluster",
		newClusterUp(g), newClusterStatus(g), newClusterHealth(g), newClusterConfig(g), newClusterRemove(g), newClusterDrain(g), newClusterResume(g))
}
