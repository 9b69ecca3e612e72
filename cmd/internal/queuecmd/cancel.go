package queuecmd

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

// A messageID names a message or a dead letter on the command line.
type messageID struct {
	topic     string
	partition int32
	offset    int64
}

func (id messageID) String() string {
	return fmt.Sprintf("%s/%d/%d", id.topic, id.partition, id.offset)
}

func parseMessageID(text string) (messageID, error) {
	if parts := strings.Split(text, "/"); len(parts) == 3 && parts[0] != "" {
		partition, badPartition := strconv.ParseUint(parts[1], 10, 31)
		offset, badOffset := strconv.ParseUint(parts[2], 10, 62)
		if badPartition == nil && badOffset == nil {
			return messageID{parts[0], int32(partition), int64(offset)}, nil
		}
	}
	return messageID{}, command.Usagef("%q is not TOPIC/PARTITION/OFFSET; 'stela queue peek' shows these IDs", text)
}

func newQueueCancel(g *cli.Globals) *cobra.Command {
	c := &queueCommand{Globals: g}
	return c.complete(&cobra.Command{
		Use:   "cancel QUEUE TOPIC/PARTITION/OFFSET",
		Short: "Cancel a waiting message, or discard a dead letter",
		Long: `Cancel a waiting message, so that the queue does not deliver it, or discard a dead
letter, so that no redrive returns it. 'stela queue peek' shows the IDs.

A dying message then needs no dead letter. A message that a worker has cannot be
cancelled. The topic keeps the record, and other queues still deliver it.`,
		Example: "  stela queue cancel mailer mail/0/42\n  stela queue cancel mailer dlq.mail/0/7",
		Args:    cobra.ExactArgs(2),
	}, func(ctx context.Context, args []string) error {
		id, err := parseMessageID(args[1])
		if err == nil {
			err = c.call(ctx, func(ctx context.Context) error {
				return c.cl.Queue(args[0]).Cancel(ctx, id.topic, id.partition, id.offset)
			})
		}
		if err != nil {
			return err
		}
		return c.PrintDone("ID", "cancelled", []string{id.String()}, nil)
	})
}
