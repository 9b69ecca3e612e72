package main

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/command"
)

// groupCommands puts the everyday commands first in the help. The last group takes all that no other names.
func groupCommands(root *cobra.Command) {
	const other = "Other Commands:"
	for _, cmd := range root.Commands() {
		cmd.GroupID = other
	}
	for _, group := range []struct{ title, names string }{
		{"Everyday Commands:", "demo serve topic produce consume group stream queue"},
		{"Cluster Commands:", "cluster context backup restore tier link"},
		{"Security Commands:", "cert user acl quota"},
		{"Troubleshooting Commands:", "debug dump recover"},
		{other, ""},
	} {
		root.AddGroup(&cobra.Group{ID: group.title, Title: group.title})
		for _, cmd := range root.Commands() {
			if slices.Contains(strings.Fields(group.names), cmd.Name()) {
				cmd.GroupID = group.title
			}
		}
	}
	root.SetHelpCommandGroupID(other)
	root.SetCompletionCommandGroupID(other)
}

// groupServeFlags leaves only the everyday flags in the first section of the help.
func groupServeFlags(serve *cobra.Command) {
	command.GroupFlags(serve, "Cluster", "node", "peers", "join", "raft", "data-shards", "spread-leaders", "hold-feature-level", "pod-*")
	command.GroupFlags(serve, "Security", "secure", "insecure", "tls", "auth", "client-certs", "allowed-hosts")
	command.GroupFlags(serve, "Backup and Tier", "backup*", "tier*")
	command.GroupFlags(serve, "Schema Registry", "schema-registry*")
	command.GroupFlags(serve, "Tuning", "*-bytes", "direct-io", "scrub-rate", "heartbeat", "disk-hang", "retention-check")
	command.GroupFlags(serve, "Diagnostic", "log-*", "*-profile")
}
