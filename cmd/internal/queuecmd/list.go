package queuecmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

func newQueueList(g *cli.Globals) *cobra.Command {
	c := &queueCommand{Globals: g}
	return c.complete(&cobra.Command{
		Use:     "list",
		Short:   "List queues with their backlogs and dead letters",
		Long:    "List queues with their backlogs and dead letters.\n\n" + queueCountsHelp,
		Example: "  stela queue list",
		Args:    cobra.NoArgs,
	}, func(ctx context.Context, _ []string) error {
		var queues []client.QueueStatus
		err := c.call(ctx, func(ctx context.Context) (err error) {
			queues, err = c.cl.Queues(ctx)
			return err
		})
		if err != nil {
			return err
		}
		t := &command.Table{Header: []string{"QUEUE", "TOPICS", "BACKLOG", "IN-FLIGHT", "DELAYED", "OLDEST", "DEAD-LETTERS", "FAILED"}}
		for i := range queues {
			q, letters := &queues[i], "-"
			if q.DeadLetterTopic != "" {
				letters = fmt.Sprint(q.DeadLetters)
			}
			t.Add(q.Name, cli.JoinNames(q.Topics), q.Backlog, q.InFlight, delayed(&q.QueueCounts), oldestAge(&q.QueueCounts), letters, q.Failed)
		}
		defer c.warnAboutQueues(queues)
		return c.Print(queues, t)
	})
}

const queueCountsHelp = `The backlog has all messages that are not settled. It includes those in flight,
which workers have locked, and the delayed ones, which wait for their due time or
a retry. In a large backlog, their number may be unknown (?) or a lower bound (+).
Dead letters are counted until a redrive has examined them. Failed messages were
given up, with or without a dead letter.`

func delayed(counts *client.QueueCounts) string {
	switch {
	case !counts.DelayedIncomplete:
		return fmt.Sprint(counts.Delayed)
	case counts.Delayed == 0:
		return "?"
	}
	return fmt.Sprint(counts.Delayed, "+")
}

// oldestAge returns the age of the oldest record that is not settled.
func oldestAge(counts *client.QueueCounts) string {
	if counts.Backlog == 0 {
		return "-"
	}
	return (time.Duration(counts.OldestAgeMs) * time.Millisecond).Round(time.Second).String()
}

// warnAboutQueues prints a line for each condition that needs an operator.
func (c *queueCommand) warnAboutQueues(queues []client.QueueStatus) {
	warn := func(format string, args ...any) {
		fmt.Fprintln(c.Err, "stela: warning:", command.Escape(fmt.Sprintf(format, args...)))
	}
	for i := range queues {
		q := &queues[i]
		if q.Problem != "" {
			warn("queue %s cannot store dead letters (%d waiting): %s", q.Name, q.Dying, q.Problem)
		}
		if q.DeadLetters > 0 {
			warn("queue %s has given up messages, which wait as dead letters (%d); see 'stela queue peek --dead' and 'stela queue redrive'", q.Name, q.DeadLetters)
		} else if q.Failed > 0 && q.DeadLetterTopic == "" {
			warn("queue %s has given up messages (%d); either you lack Read on its dead-letter topic, or it has none; if it has none, keep the next ones with 'stela queue alter --dead-letters'", q.Name, q.Failed)
		}
		if q.Expired > 0 {
			warn("queue %s has lost records to retention or a trim before they were settled (%d); against retention, add workers, raise the topic's retention or set --hold-retention", q.Name, q.Expired)
		}
	}
}
