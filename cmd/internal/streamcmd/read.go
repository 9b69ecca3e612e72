package streamcmd

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/parse"
)

type streamRead struct {
	*cli.Globals
	from     int64
	limit    int
	backward bool
	until    string
	types    []string
	timeout  time.Duration
}

func newStreamRead(g *cli.Globals) *cobra.Command {
	c := &streamRead{Globals: g}
	cmd := &cobra.Command{
		Use:   "read TOPIC KEY",
		Short: "Print the events of one key",
		Example: `  stela stream read ledger acct-1
  stela stream read ledger acct-1 --type deposited --type withdrawn
  stela stream read ledger acct-1 --backward --limit 1 -o json`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error { return c.run(cmd.Context(), args[0], args[1]) },
	}
	flags := cmd.Flags()
	flags.Int64Var(&c.from, "from", -1, "start at this `version` (default the first, or the last with --backward)")
	flags.IntVarP(&c.limit, "limit", "n", 0, "maximum number of events; 0 for all")
	flags.BoolVar(&c.backward, "backward", false, "newest first")
	flags.StringArrayVar(&c.types, "type", nil, "only events of this `type`; may be repeated")
	flags.StringVar(&c.until, "until", "", "only events stored up to this `time`: "+command.TimeHelp)
	flags.DurationVar(&c.timeout, "timeout", cli.ResponseTimeout, "how long to retry each request while the cluster is not responding")
	return cmd
}

// eventsPerPage is the maximum number of events of a request.
const eventsPerPage = 1000

func (c *streamRead) run(ctx context.Context, topic, key string) error {
	request := client.ReadRequest{From: max(c.from, 0), FromEnd: c.backward && c.from < 0, Backward: c.backward, Records: c.Output == "json"}
	if c.limit < 0 {
		return command.Usagef("--limit is %d; use a positive number, or 0 for all", c.limit)
	}
	if c.until != "" {
		until, err := parse.Time(c.until, time.Now())
		if err != nil {
			return command.Usagef("--until: %w", err)
		}
		request.Until = until
	}
	cl, err := c.StreamLibrary()
	if err != nil {
		return err
	}
	defer cl.Close()
	list := &command.Listing[printedEvent]{Out: c.Out, Format: c.Output, Header: eventHeader(), Name: "events"}
	if err := c.printPages(ctx, cl.Stream(topic, key), &request, list); err != nil {
		return err
	}
	return list.End(nil)
}

// printPages stops at the version that the stream had at first, because writers could be faster than the output.
func (c *streamRead) printPages(ctx context.Context, stream *client.Stream, request *client.ReadRequest, list *command.Listing[printedEvent]) error {
	newest := int64(math.MaxInt64)
	for isFirst := true; request != nil && (c.backward || request.From <= newest); isFirst = false {
		if request.Limit = eventsPerPage; c.limit > 0 {
			request.Limit = min(eventsPerPage, c.limit-list.Count())
		}
		limited, cancel := context.WithTimeout(ctx, c.timeout)
		page, err := stream.ReadPage(limited, *request, c.types...)
		cancel()
		switch {
		case errors.As(err, new(*client.TruncatedError)) && c.backward && !isFirst:
			return nil // The previous page ended at the stream's start.
		case err != nil && !isFirst:
			return explainStream(fmt.Errorf("the output ends before version %d: %w", request.From, err))
		case err != nil:
			return explainStream(err)
		case isFirst:
			newest, list.Before = page.Version, map[string]any{"version": page.Version}
		}
		var events []printedEvent
		rows := &command.Table{}
		for _, event := range page.Events {
			if event.Version <= newest {
				events = append(events, printEvent(event))
				eventRow(rows, event)
			}
		}
		if err := list.Add(events, rows); err != nil || c.limit > 0 && list.Count() >= c.limit {
			return err
		}
		request = page.Next
	}
	return nil
}
