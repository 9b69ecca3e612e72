package servecmd

import (
	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/command"
)

// groupServeFlags leaves only the everyday flags in the first section of the help.
func groupServeFlags(serve *cobra.Command) {
	command.GroupFlags(serve, "Supervision", "exit-with-parent", "in-container")
	command.GroupFlags(serve, "Cluster", "node", "peers", "join", "raft", "data-shards", "spread-leaders", "hold-feature-level", "pod-*")
	command.GroupFlags(serve, "Security", "secure", "insecure", "tls", "auth", "client-certs", "allowed-hosts")
	command.GroupFlags(serve, "Backup and Tier", "backup*", "tier*")
	command.GroupFlags(serve, "Schema Registry", "schema-registry*")
	command.GroupFlags(serve, "Tuning", "*-bytes", "direct-io", "scrub-rate", "heartbeat", "disk-hang", "retention-check")
	command.GroupFlags(serve, "Diagnostic", "log-*", "*-profile")
}
