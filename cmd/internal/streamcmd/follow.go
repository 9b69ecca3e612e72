package streamcmd

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/recordcmd"
)

type streamFollow struct {
	*cli.Globals
	filter  client.EventFilter
	from    string
	limit   int
	timeout time.Duration

	printed int
	columns command.Columns
}

// A followedEvent is the JSON and YAML output of an event of a topic.
type followedEvent struct {
	Key any `json:"key"`
	printedEvent
}

func newStreamFollow(g *cli.Globals) *cobra.Command {
	c := &streamFollow{Globals: g}
	cmd := &cobra.Command{
		Use:   "follow TOPIC [KEY]",
		Short: "Print the events of one key or a whole topic as they arrive",
		Long: `Print the stored events of one key, or of all keys of a topic, and then new ones until Ctrl-C.
The events of one key are in order. If a node fails, the command resumes on another address of
--http without a gap or a duplicate. With -o json, each event is one line.`,
		Example: `  stela stream follow ledger acct-1
  stela stream follow ledger --prefix acct- --type opened --type closed
  stela stream follow school --tag course:math --tag student:ada
  stela stream follow ledger --from end --limit 1 -o json`,
		Args: cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error { return c.run(cmd.Context(), args[0], args[1:]) },
	}
	flags := cmd.Flags()
	flags.StringArrayVar(&c.filter.Types, "type", nil, "only events of this `type`; repeat it for several")
	flags.StringArrayVar(&c.filter.Tags, "tag", nil, "only events with this `tag`; repeat it to require several")
	flags.StringVar(&c.filter.Prefix, "prefix", "", "only keys that start with this `text`")
	flags.StringVar(&c.from, "from", "start", "begin at this `position`: start, end, a version of KEY, or the position of an event in a topic with one partition")
	flags.IntVarP(&c.limit, "limit", "n", 0, "exit after this number of events; 0 for no limit")
	flags.DurationVar(&c.timeout, "timeout", cli.ResponseTimeout, "how long to retry while the cluster is not responding; 0 for no limit")
	return cmd
}

func (c *streamFollow) run(ctx context.Context, topic string, keys []string) error {
	version, err := c.checkFlags(len(keys) > 0)
	if err != nil {
		return err
	}
	cl, err := c.StreamLibrary()
	if err != nil {
		return err
	}
	defer cl.Close()
	command.SurviveClosedOutput()
	if len(keys) > 0 {
		err = c.followStream(ctx, cl.Stream(topic, keys[0]), version)
	} else {
		err = c.followTopic(ctx, cl, topic, version)
	}
	switch {
	case ctx.Err() != nil || command.IsClosedOutput(err): // Ctrl-C is the normal end.
		return nil
	case errors.Is(err, client.ErrInvalidCursor) && len(keys) == 0 && version > 0 && c.printed == 0:
		return command.Usagef("--from is %q, which is no position in this topic; use start, end, or a version together with KEY", c.from)
	case errors.Is(err, client.ErrInvalidCursor):
		return command.WithHint(err, "run the command again to follow the new topic")
	}
	return explainStream(err)
}

// checkFlags returns the version or position that --from names, or 0.
func (c *streamFollow) checkFlags(hasKey bool) (int64, error) {
	switch {
	case c.limit < 0:
		return 0, command.Usagef("--limit is %d; use a positive number, or 0 for no limit", c.limit)
	case c.timeout < 0:
		return 0, command.Usagef("--timeout is %v; use a positive duration, or 0 for no limit", c.timeout)
	case hasKey && c.filter.Prefix != "":
		return 0, command.Usagef("--prefix selects keys of a whole topic; leave out either it or KEY")
	case hasKey && len(c.filter.Tags) > 0:
		return 0, command.Usagef("--tag selects events of a whole topic; leave out KEY, or use --prefix")
	case c.from == "start" || c.from == "end":
		return 0, nil
	}
	version, err := strconv.ParseInt(c.from, 10, 64)
	if err != nil || version < 0 {
		return 0, command.Usagef("--from is %q; use start, end, a version of KEY, or the position of an event", c.from)
	}
	return version, nil
}

func (c *streamFollow) followStream(ctx context.Context, stream *client.Stream, from int64) error {
	if c.from == "end" {
		newest, err := c.newestVersion(ctx, stream)
		if err != nil {
			return err
		}
		from = newest + 1
	}
	for event, err := range stream.Subscribe(ctx, client.StreamSubscription{From: from, Types: c.filter.Types, Timeout: c.timeout}) {
		if err != nil {
			return err
		}
		if err := c.printOne(c.Out, nil, event); err != nil || c.printed == c.limit {
			return err
		}
	}
	return nil
}

// newestVersion returns -1 for a stream without events.
func (c *streamFollow) newestVersion(ctx context.Context, stream *client.Stream) (int64, error) {
	if c.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.timeout)
		defer cancel()
	}
	_, version, err := stream.Read(ctx, client.ReadRequest{FromEnd: true})
	if errors.Is(err, client.ErrStreamNotFound) {
		return -1, nil
	}
	return version, err
}

func (c *streamFollow) followTopic(ctx context.Context, cl *client.Client, topic string, position int64) error {
	request := client.TopicSubscription{Filter: c.filter, Timeout: c.timeout}
	if c.from == "end" {
		request.After = client.CursorEnd
	} else if position > 0 {
		request.After = client.Cursor(strconv.FormatInt(position-1, 10))
	}
	out := bufio.NewWriterSize(c.Out, 64<<10)
	for page, err := range cl.Subscribe(ctx, topic, request) {
		if err != nil {
			return err
		}
		for _, event := range page.Events {
			if err := c.printOne(out, &event.Key, event.Event); err != nil || c.printed == c.limit {
				return cmp.Or(err, out.Flush())
			}
		}
		if err := out.Flush(); err != nil {
			return err
		}
	}
	return nil
}

// printOne prints an event, with the key of its stream unless that is nil.
func (c *streamFollow) printOne(out io.Writer, key *string, event client.Event) error {
	c.printed++
	var value any
	switch {
	case c.Output != "json" && c.Output != "yaml":
	case key == nil:
		value = printEvent(event)
	default:
		value = followedEvent{Key: recordcmd.TextOrBytes([]byte(*key)), printedEvent: printEvent(event)}
	}
	return command.PrintOne(out, c.Output, value, func() error {
		t := &command.Table{Header: eventHeader()}
		if eventRow(t, event); key != nil {
			t.Header, t.Rows[0] = append([]string{"KEY"}, t.Header...), append([]string{*key}, t.Rows[0]...)
		}
		return c.columns.Write(out, t)
	})
}
