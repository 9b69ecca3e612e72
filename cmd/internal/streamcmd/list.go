package streamcmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/recordcmd"
)

type streamList struct {
	*cli.Globals
	prefix  string
	after   string
	limit   int
	timeout time.Duration
}

type listedStream struct {
	Key     any   `json:"key"`
	Version int64 `json:"version"`
}

func newStreamList(g *cli.Globals) *cobra.Command {
	c := &streamList{Globals: g}
	cmd := &cobra.Command{
		Use:   "list TOPIC",
		Short: "List the streams of a topic and their versions",
		Long: `List the keys of a topic's streams and their newest versions, ordered by
partition, key length and key. If --limit ends the list early, the command prints
the cursor with which --after continues it.`,
		Example: `  stela stream list ledger
  stela stream list ledger --prefix acct- --limit 20 -o json`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return c.run(cmd.Context(), args[0]) },
	}
	flags := cmd.Flags()
	flags.StringVar(&c.prefix, "prefix", "", "only streams whose keys start with this `text`")
	flags.StringVar(&c.after, "after", "", "continue a list at this `cursor`")
	flags.IntVarP(&c.limit, "limit", "n", 0, "maximum number of streams; 0 for all")
	flags.DurationVar(&c.timeout, "timeout", cli.ResponseTimeout, "how long to retry each request while the cluster is not responding")
	return cmd
}

// streamsPerPage is the maximum number of streams of a request.
const streamsPerPage = 5000

func (c *streamList) run(ctx context.Context, topic string) error {
	if c.limit < 0 {
		return command.Usagef("--limit is %d; use a positive number, or 0 for all", c.limit)
	}
	cl, err := c.StreamLibrary()
	if err != nil {
		return err
	}
	defer cl.Close()
	list := &command.Listing[listedStream]{Out: c.Out, Format: c.Output, Header: []string{"KEY", "VERSION"}, Name: "streams"}
	after := c.after
	for more := true; more; more = after != "" && (c.limit == 0 || list.Count() < c.limit) {
		request := client.ListRequest{Prefix: c.prefix, After: after, Limit: streamsPerPage}
		if c.limit > 0 {
			request.Limit = min(streamsPerPage, c.limit-list.Count())
		}
		ctx, cancel := context.WithTimeout(ctx, c.timeout)
		page, next, err := cl.ListStreams(ctx, topic, request)
		cancel()
		if err != nil {
			return explainStream(err)
		}
		var streams []listedStream
		rows := &command.Table{}
		for _, stream := range page {
			streams = append(streams, listedStream{Key: recordcmd.TextOrBytes([]byte(stream.Key)), Version: stream.Version})
			rows.Add(stream.Key, stream.Version)
		}
		if err := list.Add(streams, rows); err != nil {
			return err
		}
		after = next
	}
	if after == "" {
		return list.End(nil)
	}
	if err := list.End(map[string]any{"next": after}); err != nil {
		return err
	}
	fmt.Fprintln(c.Err, "more streams follow; continue with --after", after)
	return nil
}
