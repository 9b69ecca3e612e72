package streamcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

type recordErase struct {
	*cli.Globals
	partition int32
	offset    int64
	noWait    bool
	timeout   time.Duration
}

func newRecordErase(g *cli.Globals) *cobra.Command {
	c := &recordErase{Globals: g}
	cmd := &cobra.Command{
		Use:   "erase-record TOPIC --partition NUMBER --offset OFFSET",
		Short: "Remove the data of a record without a key from all disks",
		Long: `Remove the data of one record from every node's disk, which cannot be undone.
This is for a record without a key, which belongs to no stream of its event store.
Its id, source, type and tags stay. 'stela consume -o json' shows the positions.

The command waits until all nodes are done, including nodes that are down. The
erasure goes on if you interrupt the command. Repeat the command to resume the wait.`,
		Example: `  stela stream erase-record customers --partition 0 --offset 17`,
		Args:    cobra.ExactArgs(1),
		RunE:    func(cmd *cobra.Command, args []string) error { return c.run(cmd.Context(), args[0]) },
	}
	flags := cmd.Flags()
	flags.Int32VarP(&c.partition, "partition", "p", -1, "the `number` of the record's partition (required)")
	flags.Int64Var(&c.offset, "offset", -1, "the record's `offset` (required)")
	flags.Lookup("partition").DefValue, flags.Lookup("offset").DefValue = "0", "0" // The help shows no default then.
	flags.BoolVar(&c.noWait, "no-wait", false, "print the status of the erasure instead of waiting for it")
	flags.DurationVar(&c.timeout, "timeout", cli.ResponseTimeout, "how long to retry the request while the cluster is not responding")
	return c.AddYes(cmd)
}

func (c *recordErase) run(ctx context.Context, topic string) error {
	if c.partition < 0 || c.offset < 0 {
		return command.Usagef("give the record's --partition and --offset; 'stela consume %s --from-beginning -o json' shows them", topic)
	}
	cl, err := c.StreamLibrary()
	if err != nil {
		return err
	}
	defer cl.Close()
	if c.Asks() {
		loss := fmt.Sprintf("this erases the record at offset %d of partition %d for good", c.offset, c.partition)
		if err := c.ConfirmLosses(ctx, []string{loss}, topic); err != nil {
			return err
		}
	}
	limited, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	status, err := cl.EraseRecord(limited, topic, c.partition, c.offset)
	if client.IsUnknownTopic(err) {
		return command.WithHint(err, "list the topics with 'stela topic list'")
	} else if err != nil {
		return err
	}
	if !c.noWait {
		status, err = cl.AwaitRecordErasure(ctx, topic, c.partition, c.offset, func(e client.Erasure) { fmt.Fprintf(c.Err, "the erasure is %s\n", e) })
		if err != nil && !errors.Is(err, client.ErrDataRemains) {
			return command.WithHint(err, "the erasure goes on; to wait for it, repeat the command")
		}
	}
	t := &command.Table{Header: []string{"PARTITION", "OFFSET", "ERASURE"}}
	t.Add(c.partition, c.offset, status.String())
	return printErasure(c.Globals, status, status, t)
}

// printErasure names the queues whose dead letters keep copies of erased events, and prints the result. It
// fails if another topic still has the data, which unlike those copies was never meant to stay.
func printErasure(g *cli.Globals, status client.Erasure, result any, t *command.Table) error {
	for _, kept := range status.Copies {
		if kept.Queue == "" {
			fmt.Fprintln(g.Err, "warning: a queue that you may not describe keeps its copies of failed events; ask an administrator to remove them")
			continue
		}
		fmt.Fprintf(g.Err, "warning: queue %s asks for copies of failed events, which stay in topic %s; remove them with 'stela topic trim'\n",
			command.Escape(kept.Queue), kept.Topic)
	}
	return cmp.Or(g.Print(result, t), status.Err())
}
