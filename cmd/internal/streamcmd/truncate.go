package streamcmd

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

// streamTruncate is both 'stream truncate' and 'stream erase'.
type streamTruncate struct {
	*cli.Globals
	erase, noWait, waitOnly bool
	before, expect          string
	timeout                 time.Duration
}

type truncatedStream struct {
	client.TruncateResult
	Erasure *client.Erasure `json:"erasure,omitempty"`
}

func newStreamTruncate(g *cli.Globals) *cobra.Command {
	c := &streamTruncate{Globals: g}
	return c.complete(&cobra.Command{
		Use:   "truncate TOPIC KEY",
		Short: "Hide the oldest events of a stream",
		Long: `Hide the events below a version from reads of the stream, which cannot be undone.
The stream gets an event of type stela.stream.truncated, and its versions go on.
The events stay on disk and visible to readers of the whole topic; to remove
them, use 'stela stream erase'.`,
		Example: `  stela stream truncate ledger acct-1 --before 100
  stela stream truncate ledger acct-1 --before end --expect 120`,
	})
}

func newStreamErase(g *cli.Globals) *cobra.Command {
	c := &streamTruncate{Globals: g, erase: true}
	cmd := c.complete(&cobra.Command{
		Use:   "erase TOPIC KEY",
		Short: "Remove the data of a stream's events from all disks",
		Long: `Truncate a stream and remove the data of those events from every node's disk,
which cannot be undone. Their key, ids, sources, types and tags stay. Dead
letters lose the workers' errors about the events. If a restored copy of the
topic still has the events, the command names it, and its exit status is 1.

The command waits until all nodes are done, including nodes that are down. The
erasure goes on if you interrupt the command. Resume the wait with --wait-only,
because repeating --before end also erases the events appended since.`,
		Example: `  stela stream erase ledger acct-1 --before end
  stela stream erase ledger acct-1 --before 100 --no-wait
  stela stream erase ledger acct-1 --wait-only`,
	})
	cmd.Flags().BoolVar(&c.noWait, "no-wait", false, "print the status of the erasure instead of waiting for it")
	cmd.Flags().BoolVar(&c.waitOnly, "wait-only", false, "erase nothing, and wait for the stream's newest erasure")
	return cmd
}

func (c *streamTruncate) complete(cmd *cobra.Command) *cobra.Command {
	cmd.Args = cobra.ExactArgs(2)
	cmd.RunE = func(cmd *cobra.Command, args []string) error { return c.run(cmd.Context(), args[0], args[1]) }
	flags := cmd.Flags()
	flags.StringVar(&c.before, "before", "", "the first `version` to keep, or end to keep none (required)")
	flags.StringVarP(&c.expect, "expect", "e", "any", "the expected version: any, exists or a number")
	flags.DurationVar(&c.timeout, "timeout", cli.ResponseTimeout, "how long to retry the truncation while the cluster is not responding")
	command.MarkConfirmations(cmd, "before")
	return c.AddYes(cmd)
}

func (c *streamTruncate) run(ctx context.Context, topic, key string) error {
	if c.waitOnly {
		return c.resume(ctx, topic, key)
	}
	before, err := strconv.ParseInt(c.before, 10, 64)
	if c.before == "end" {
		before = client.End
	} else if err != nil || before < 1 {
		return command.Usagef("--before is %q; give the first version to keep (1 or more), or end to keep none", c.before)
	}
	expected, err := parseExpected(c.expect)
	if err != nil {
		return err
	}
	cl, err := c.StreamLibrary()
	if err != nil {
		return err
	}
	defer cl.Close()
	stream := cl.Stream(topic, key)
	if c.Asks() {
		if err := c.ConfirmLosses(ctx, c.losses(ctx, stream, key, before), key); err != nil {
			return err
		}
	}
	limited, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	var result client.TruncateResult
	if c.erase {
		result, err = c.startErasure(limited, stream, expected, before)
	} else {
		result, err = stream.Truncate(limited, expected, before)
	}
	switch {
	case errors.Is(err, client.ErrStreamNotFound) && c.erase && key == "":
		return command.WithHint(err, "erase a record without a key with 'stela stream erase-record'")
	case errors.Is(err, client.ErrStreamNotFound):
		return command.WithHint(err, "list the streams with 'stela stream list'")
	case client.IsUnknownTopic(err):
		return command.WithHint(err, "list the topics with 'stela topic list'")
	case err != nil:
		return explainStream(err)
	case !c.erase:
		t := &command.Table{Header: []string{"START", "VERSION"}}
		t.Add(result.Start, result.Version)
		return c.Print(result, t)
	}
	status, err := c.awaitErasure(ctx, stream)
	if err != nil {
		return command.WithHint(err, "the erasure goes on; to wait for it, use --wait-only instead of --before")
	}
	t := &command.Table{Header: []string{"START", "VERSION", "ERASURE"}}
	t.Add(result.Start, result.Version, status.String())
	return printErasure(c.Globals, status, truncatedStream{result, &status}, t)
}

// startErasure goes through all steps again if the whole stream is erased already. People repeat the command
// after they have deleted a copy, and the earlier erasure's "done" says nothing about that.
func (c *streamTruncate) startErasure(ctx context.Context, stream *client.Stream, expected client.Expected, before int64) (client.TruncateResult, error) {
	earlier, err := stream.Erasure(ctx)
	if err != nil && ctx.Err() != nil { // Erase explains the other failures.
		return client.TruncateResult{}, err
	}
	result, err := stream.Erase(ctx, expected, before)
	erased := before
	if before == client.End {
		erased = result.Start
	}
	switch {
	case err != nil || !earlier.Done() || erased > earlier.Before:
	case before == client.End && expected == client.ExpectAny:
		return stream.Erase(ctx, expected, result.Version+1) // This erases the marker.
	default:
		fmt.Fprintln(c.Err, cli.NoteLine("an earlier erasure has removed these events, so this command has started none"))
	}
	return result, err
}

// losses says how many events the command affects. A user may have Delete without Read, so it never fails.
func (c *streamTruncate) losses(ctx context.Context, stream *client.Stream, key string, before int64) []string {
	ctx, cancel := context.WithTimeout(ctx, min(c.timeout, cli.ProgressAfter))
	defer cancel()
	verb, count := "hides", "all"
	if c.erase {
		verb = "erases"
	}
	switch _, version, err := stream.Read(ctx, client.ReadRequest{FromEnd: true, Backward: true, Limit: 1}); {
	case errors.Is(err, client.ErrStreamNotFound) || client.IsUnknownTopic(err):
		return nil
	case before != client.End:
		count = fmt.Sprint("the first ", before)
	case err == nil:
		count = fmt.Sprint("all ", version+1)
	}
	return []string{fmt.Sprintf("this %s %s events of stream %s for good", verb, count, key)}
}

// resume waits for an erasure that an earlier command has started.
func (c *streamTruncate) resume(ctx context.Context, topic, key string) error {
	if c.before != "" || c.expect != "any" || c.noWait {
		return command.Usagef("--wait-only erases nothing; leave out --before, --expect and --no-wait")
	}
	cl, err := c.StreamLibrary()
	if err != nil {
		return err
	}
	defer cl.Close()
	// The erasure may take long, but a wrong address must fail soon.
	limited, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	stream := cl.Stream(topic, key)
	status, err := stream.Erasure(limited)
	if err == nil {
		status, err = c.awaitErasure(ctx, stream)
	}
	if errors.Is(err, client.ErrNoErasure) {
		return command.WithHint(err, "start one with --before instead of --wait-only")
	}
	if err != nil {
		return err
	}
	t := &command.Table{Header: []string{"BEFORE", "ERASURE"}}
	t.Add(status.Before, status.String())
	return printErasure(c.Globals, status, status, t)
}

func (c *streamTruncate) awaitErasure(ctx context.Context, stream *client.Stream) (client.Erasure, error) {
	if !c.noWait {
		err := stream.AwaitErasure(ctx, func(e client.Erasure) { fmt.Fprintf(c.Err, "the erasure is %s\n", e) })
		if err != nil && !errors.Is(err, client.ErrDataRemains) {
			return client.Erasure{}, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	return stream.Erasure(ctx)
}
