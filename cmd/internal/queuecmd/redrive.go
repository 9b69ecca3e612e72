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

// lettersPerRequest is the most dead letters that a node examines at once.
const lettersPerRequest = 1000

type queueRedrive struct {
	queueCommand
	limit int64
}

func newQueueRedrive(g *cli.Globals) *cobra.Command {
	c := &queueRedrive{Globals: g}
	cmd := &cobra.Command{
		Use:   "redrive QUEUE [TOPIC/PARTITION/OFFSET]",
		Short: "Return dead letters to their queue",
		Long: `Return dead letters to their queue, which delivers their messages again. The
command examines as many as existed when it started, so it ends even if the
messages keep failing. The dead-letter topic keeps its records. With an ID from
'stela queue peek --dead', it returns only that letter.

A letter is skipped if it belongs to another queue or repeats an earlier one. It
is lost if neither the topic nor the letter can supply the message. It is postponed,
and stays a dead letter, if the queue has no room or lacks the topic, or if the
topic rejects the copy.`,
		Example: "  stela queue redrive mailer\n  stela queue redrive mailer --limit 1\n  stela queue redrive mailer dlq.mail/0/7",
		Args:    cobra.RangeArgs(1, 2),
	}
	cmd.Flags().Int64VarP(&c.limit, "limit", "n", 0, "maximum number of dead letters to examine; 0 for all")
	return c.complete(cmd, func(ctx context.Context, args []string) error { return c.run(ctx, args[0], args[1:]) })
}

func (c *queueRedrive) run(ctx context.Context, name string, ids []string) error {
	if len(ids) > 0 && c.limit != 0 {
		return command.Usagef("--limit and the ID of a letter cannot be used together")
	}
	if c.limit < 0 {
		return command.Usagef("--limit is %d; use a positive number, or 0 for all", c.limit)
	}
	status, err := c.describeWithLetters(ctx, name)
	if err != nil {
		return err
	}
	letters, step := status.DeadLetters, c.cl.Queue(name).Redrive
	if c.limit > 0 {
		letters = min(letters, c.limit)
	} else if len(ids) > 0 {
		id, err := parseMessageID(ids[0])
		if err != nil {
			return err
		}
		if id.topic != status.DeadLetterTopic {
			return command.Usagef("the dead letters are in %s, not in %s; 'stela queue peek --dead' shows their IDs", status.DeadLetterTopic, id.topic)
		}
		letters, step = 1, func(ctx context.Context, _ int) (client.Redriven, error) {
			return c.cl.Queue(name).RedriveOne(ctx, id.partition, id.offset)
		}
	}
	total, err := c.redrive(ctx, step, letters)
	if err != nil {
		if total.Returned > 0 {
			err = fmt.Errorf("after returning %d dead letters: %w", total.Returned, err)
		}
		return err
	}
	t := &command.Table{Header: []string{"RETURNED", "SKIPPED", "LOST", "POSTPONED"}}
	t.Add(total.Returned, total.Skipped, total.Lost, total.Postponed)
	switch err := c.Print(total, t); {
	case err != nil:
		return err
	case total.Problem != "":
		return fmt.Errorf("dead letters are postponed: %s", total.Problem)
	case total.Postponed > 0:
		return command.WithHint(fmt.Errorf("queue %s has no room for more dead letters", name), "repeat the command when its workers have caught up")
	case len(ids) > 0 && total.Returned == 0:
		return command.WithHint(fmt.Errorf("%s has no message that queue %s can deliver", ids[0], name), "read the letter with 'stela consume'")
	}
	return nil
}

// describeWithLetters describes a queue that must have a dead-letter topic.
func (c *queueCommand) describeWithLetters(ctx context.Context, name string) (client.QueueStatus, error) {
	status, err := c.describe(ctx, name)
	if err == nil && status.DeadLetterTopic == "" {
		err = command.WithHint(fmt.Errorf("queue %s has no dead-letter topic that you may see", name), "ask for Read on that topic; if the queue has none, name one with 'stela queue alter --dead-letters'")
	}
	return status, err
}

// redrive calls step until it has examined that many letters, or makes no progress.
func (c *queueRedrive) redrive(ctx context.Context, step func(context.Context, int) (client.Redriven, error), letters int64) (total client.Redriven, err error) {
	for examined, reported := int64(0), time.Now(); examined < letters; {
		if time.Since(reported) >= cli.ProgressAfter {
			fmt.Fprintf(c.Err, "examined %d of %d dead letters\n", examined, letters)
			reported = time.Now()
		}
		var got client.Redriven
		err = c.call(ctx, func(ctx context.Context) (err error) {
			got, err = step(ctx, int(min(letters-examined, lettersPerRequest)))
			return err
		})
		// The next request gets the postponed letters again, so only their last count holds.
		total = client.Redriven{Returned: total.Returned + got.Returned, Skipped: total.Skipped + got.Skipped, Lost: total.Lost + got.Lost, Postponed: got.Postponed, Problem: got.Problem}
		done := got.Returned + got.Skipped + got.Lost
		if err != nil || done == 0 {
			break
		}
		examined += int64(done)
	}
	return total, err
}
