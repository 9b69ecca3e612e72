package queuecmd

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

func newQueueDescribe(g *cli.Globals) *cobra.Command {
	c := &queueCommand{Globals: g}
	var all bool
	cmd := &cobra.Command{
		Use:   "describe QUEUE...",
		Short: "Show the counts, partitions, members and configs of queues",
		Long: "Show the counts, partitions, members and configs of queues.\n\n" + queueCountsHelp + `
The other counts begin at the queue's creation or reset. Expired messages were lost
to retention or a trim, and removed ones to compaction or erasure.
Members are Kafka clients; workers that use HTTP are not listed.`,
		Example: "  stela queue describe mailer\n  stela queue describe mailer --all -o json",
		Args:    cobra.MinimumNArgs(1),
	}
	cmd.Flags().BoolVar(&all, "all", false, "also show configs that have their default value")
	return c.complete(cmd, func(ctx context.Context, names []string) error {
		var described []client.QueueStatus
		var tables []*command.Table
		failed := eachQueue(names, func(name string) error {
			status, err := c.describe(ctx, name)
			if err == nil {
				status.Configs = slices.DeleteFunc(status.Configs, func(s client.QueueSetting) bool { return s.Default && !all })
				described, tables = append(described, status), append(tables, queueTables(&status)...)
			}
			return err
		})
		defer c.warnAboutQueues(described)
		return c.PrintSome(len(described), failed, described, tables...)
	})
}

// queueTables returns the tables of a queue that have rows.
func queueTables(q *client.QueueStatus) []*command.Table {
	letters := "-"
	if q.DeadLetterTopic != "" {
		letters = fmt.Sprintf("%d in %s", q.DeadLetters, q.DeadLetterTopic)
	}
	head := &command.Table{}
	head.Add("queue", q.Name)
	head.Add("topics", strings.Join(q.Topics, ", "))
	head.Add("backlog", q.Backlog)
	head.Add("in flight", q.InFlight)
	head.Add("delayed", delayed(&q.QueueCounts))
	head.Add("oldest", oldestAge(&q.QueueCounts))
	head.Add("accepted", q.Accepted)
	head.Add("retried", q.Retried)
	head.Add("failed", q.Failed)
	head.Add("expired", q.Expired)
	head.Add("removed", q.Removed)
	head.Add("cancelled", q.Cancelled)
	if q.Skipped > 0 {
		head.Add("skipped", fmt.Sprint(q.Skipped, " of other event types"))
	}
	head.Add("dead letters", letters)
	partitions := &command.Table{Header: []string{"TOPIC", "PARTITION", "OFFSET", "BACKLOG", "IN-FLIGHT", "DELAYED", "OLDEST", "FAILED"}}
	for i := range q.Partitions {
		p := &q.Partitions[i]
		partitions.Add(p.Topic, p.Partition, p.Offset, p.Backlog, p.InFlight, delayed(&p.QueueCounts), oldestAge(&p.QueueCounts), p.Failed)
	}
	members := &command.Table{Header: []string{"MEMBER", "CLIENT", "HOST"}}
	for _, m := range q.Members {
		members.Add(m.ID, m.ClientID, m.Host)
	}
	configs := &command.Table{Header: []string{"CONFIG", "VALUE"}}
	for _, s := range q.Configs {
		configs.Add(s.Name, s.Value)
	}
	return slices.DeleteFunc([]*command.Table{head, partitions, members, configs}, func(t *command.Table) bool { return len(t.Rows) == 0 })
}
