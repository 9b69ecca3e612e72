package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/backups"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/link"
)

func newLinkStatus(g *globalFlags) *cobra.Command {
	c := &linkFlags{globalFlags: g}
	cmd := &cobra.Command{
		Use:   "status --from ADDRESSES",
		Short: "Compare the copies and the groups with their source",
		Long: `Show how far each topic and group is behind its source, whether or not a link
runs. A group's consumers can move once it is equal. The exit status is 1 if a
topic has stopped, or if a producer has written to the source of a promoted one.`,
		Example: "  stela link status --from kafka-1:9092",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			l, done, err := c.open(cmd.Context(), true)
			if err != nil {
				return err
			}
			defer done()
			progress := backups.StartProgress(g.Err, "comparing the clusters")
			status, err := l.Status(cmd.Context())
			if progress.Stop(); status == nil {
				return err
			}
			failed := c.problems(status)
			if err != nil {
				failed = append(failed, err)
			}
			return firstError(c.printStatus(status), failed.Err())
		},
	}
	c.addFlags(cmd)
	return cmd
}

func (c *linkFlags) printStatus(status *link.Status) error {
	topics := &command.Table{Header: []string{"TOPIC", "STATE", "PARTITIONS", "BEHIND"}}
	for _, t := range status.Topics {
		topics.Add(t.Topic, string(t.State), t.Partitions, t.Behind+t.Late)
	}
	if len(status.Groups) == 0 {
		return c.print(status, topics)
	}
	groups := &command.Table{Header: []string{"GROUP", "STATE", "BEHIND"}}
	for _, g := range status.Groups {
		groups.Add(g.Group, string(g.State), g.Behind)
	}
	return c.print(status, topics, groups)
}

// problems returns those of the topics and groups, and prints a note for each useless pattern.
func (c *linkFlags) problems(status *link.Status) (failed command.Failures) {
	for _, pattern := range status.Unmatched {
		fmt.Fprintln(c.Err, noteLine("%q matches no topic that the source shows this user; only * is special in a pattern", pattern))
	}
	for _, t := range status.Topics {
		if t.Problem != "" {
			failed = append(failed, fmt.Errorf("topic %s: %s", t.Topic, t.Problem))
		}
	}
	for _, g := range status.Groups {
		if g.Problem != "" {
			failed = append(failed, fmt.Errorf("group %q: %s", g.Group, g.Problem))
		}
	}
	return failed
}
