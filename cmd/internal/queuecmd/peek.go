package queuecmd

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

// listedPerRequest is the most messages that a node lists at once.
const listedPerRequest = 100

type queuePeek struct {
	queueCommand
	topics []string
	dead   bool
	limit  int
}

type peekedMessage struct {
	ID       string `json:"id"`
	State    string `json:"state"`
	Failures int    `json:"failures"`
	Due      string `json:"due,omitempty"`
	Error    string `json:"error,omitempty"`
	Key      string `json:"key"`
	Value    string `json:"value"`
}

func newQueuePeek(g *cli.Globals) *cobra.Command {
	c := &queuePeek{Globals: g}
	cmd := &cobra.Command{
		Use:   "peek QUEUE",
		Short: "List waiting messages, or dead letters with their errors",
		Long: `List the messages that a queue has not settled, without delivering them. With
--dead, list the dead letters that have not been redriven, with their errors.

An ID is TOPIC/PARTITION/OFFSET, for 'stela queue cancel' and 'stela queue redrive'.
Keys and values are cut after 200 bytes; 'stela consume' prints whole records.`,
		Example: "  stela queue peek mailer\n  stela queue peek mailer --dead -n 500 -o json",
		Args:    cobra.ExactArgs(1),
	}
	cmd.Flags().StringSliceVarP(&c.topics, "topic", "t", nil, "the `topics` (default all of the queue)")
	cmd.Flags().BoolVar(&c.dead, "dead", false, "list the dead letters")
	cmd.Flags().IntVarP(&c.limit, "limit", "n", 20, "maximum number of messages")
	return c.complete(cmd, func(ctx context.Context, args []string) error { return c.run(ctx, args[0]) })
}

func (c *queuePeek) run(ctx context.Context, name string) (err error) {
	switch {
	case c.limit < 1:
		err = command.Usagef("--limit is %d; use a positive number", c.limit)
	case c.dead && len(c.topics) > 0:
		err = command.Usagef("--dead and --topic cannot be used together")
	case c.dead:
		var status client.QueueStatus
		status, err = c.describeWithLetters(ctx, name)
		c.topics = []string{status.DeadLetterTopic}
	case len(c.topics) == 0:
		c.topics, err = c.topicsOf(ctx, name)
	}
	list := &command.Listing[peekedMessage]{Out: c.Out, Format: c.Output, Header: []string{"ID", "STATE", "FAILURES", "DUE", "KEY", "VALUE"}}
	if c.dead {
		list.Header[3] = "ERROR"
	}
	more := false
	for i := 0; err == nil && !more && i < len(c.topics); i++ {
		more, err = c.printTopic(ctx, list, name, c.topics[i])
	}
	if err != nil {
		return err
	}
	if more {
		defer fmt.Fprintln(c.Err, "there are more; raise --limit")
	}
	return list.End(nil)
}

// printTopic prints the messages of a topic up to the limit, and reports whether it has more.
func (c *queuePeek) printTopic(ctx context.Context, list *command.Listing[peekedMessage], name, topic string) (more bool, err error) {
	for next := (messageID{topic: topic}); !more; next.offset++ {
		var page []client.ListedMessage
		room := c.limit - list.Count()
		err := c.call(ctx, func(ctx context.Context) (err error) {
			page, err = c.cl.Queue(name).Peek(ctx, topic, next.partition, next.offset, min(room, listedPerRequest-1)+1)
			return err
		})
		if len(page) == 0 {
			return false, err
		}
		if more = len(page) > room; more {
			page = page[:room]
		}
		var messages []peekedMessage
		rows := &command.Table{}
		for i := range page {
			m, due := &page[i], ""
			if next.partition, next.offset = m.Partition, m.Offset; !m.Due.IsZero() {
				due = m.Due.Format(time.RFC3339)
			}
			messages = append(messages, peekedMessage{next.String(), m.State, m.Failures, due, m.Error, string(m.Key), string(m.Value)})
			rows.Add(next.String(), m.State, m.Failures, cmp.Or(m.Error, due, "-"), cmp.Or(string(m.Key), "-"), string(m.Value))
		}
		if err := list.Add(messages, rows); err != nil {
			return false, err
		}
	}
	return true, nil
}
