package main

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// groupCommands puts the everyday commands first in the help. The last group takes all that no other names.
func groupCommands(root *cobra.Command) {
	const other = "Other Commands:"
	for _, cmd := range root.Commands() {
		cmd.GroupID = other
	}
	for _, group := range []struct{ title, names string }{
		{"Everyday Commands:", "demo serve topic produce consume group stream queue schema"},
		{"Cluster Commands:", "cluster context backup restore tier link"},
		{"Security Commands:", "cert user acl quota"},
		{"Troubleshooting Commands:", "debug dump recover salvage"},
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
