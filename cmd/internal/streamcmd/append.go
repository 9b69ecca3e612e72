package streamcmd

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/google/uuid"
	"github.com/spf13/cobra"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/recordcmd"
	"github.com/stela-db/stela/internal/charset"
)

type streamAppend struct {
	*cli.Globals
	expect     string
	kind       string
	source     string
	id         string
	data       []string
	extensions []string
	tags       []string
	timeout    time.Duration
}

type appendedEvents struct {
	FirstVersion int64 `json:"firstVersion"`
	LastVersion  int64 `json:"lastVersion"`
	Partition    int32 `json:"partition"`
	FirstOffset  int64 `json:"firstOffset"`
	Duplicate    bool  `json:"duplicate"`
}

func newStreamAppend(g *cli.Globals) *cobra.Command {
	c := &streamAppend{Globals: g}
	cmd := &cobra.Command{
		Use:   "append TOPIC KEY",
		Short: "Append events to a stream with an expected version",
		Long: `Append events atomically to the stream of KEY, one for each --data flag. Without
--data, each line of standard input is an event, even if it is a JSON array. If
the input has JSON that spans several lines, each value is an event instead, and
arrays are split into their elements.

--expect makes the append conditional: the stream must be empty (none), have
events (exists), or be at the given version. Repeating a command with the same
--id appends its events only once, and fails if their type or data differ.`,
		Example: `  stela stream append ledger acct-1 --expect none --type opened --data '{"owner":"ada"}'
  stela stream append ledger acct-1 --expect 0 --type deposited --data '{"amount":500}'`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error { return c.run(cmd.Context(), args[0], args[1]) },
	}
	flags := cmd.Flags()
	flags.StringVarP(&c.expect, "expect", "e", "any", "the expected version: any, none, exists or a number")
	flags.StringVar(&c.kind, "type", "event", "event type, for example order.placed")
	flags.StringVar(&c.source, "source", "/cli", "event source, a URI reference")
	flags.StringVar(&c.id, "id", "", "event id; for several events, -1, -2 … is appended (default random)")
	flags.StringArrayVarP(&c.data, "data", "d", nil, "event data, normally `JSON`; may be repeated")
	flags.StringArrayVarP(&c.extensions, "extension", "x", nil, "a CloudEvents extension `name=value`; may be repeated")
	flags.StringArrayVar(&c.tags, "tag", nil, "a `tag` that queries and append conditions can match; may be repeated")
	flags.DurationVar(&c.timeout, "timeout", cli.ResponseTimeout, "how long to retry while the cluster is not responding")
	return cmd
}

func (c *streamAppend) run(ctx context.Context, topic, key string) error {
	expected, err := parseExpected(c.expect)
	if err != nil {
		return err
	}
	events, err := c.events(ctx)
	if err != nil {
		return err
	}
	cl, err := c.AppendLibrary(c.id != "")
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	response, err := cl.Stream(topic, key).Append(ctx, expected, events...)
	if err != nil {
		return explainRepeated(ctx, cl.Stream(topic, key), events, err)
	}
	t := &command.Table{Header: []string{"VERSIONS", "PARTITION", "OFFSET", "NEW"}}
	t.Add(fmt.Sprintf("%d-%d", response.FirstVersion, response.LastVersion), response.Partition, response.FirstOffset, !response.Duplicate)
	return c.Print(appendedEvents(response), t)
}

func (c *streamAppend) events(ctx context.Context) ([]client.Event, error) {
	extensions, err := cli.ParseAssignments(c.extensions)
	if err != nil {
		return nil, err
	}
	if _, ok := extensions["tags"]; ok && len(c.tags) > 0 {
		return nil, command.Usagef("--tag and --extension tags=… cannot be used together")
	}
	if err := c.checkFlags(); err != nil {
		return nil, err
	}
	data := make([][]byte, 0, len(c.data))
	for _, text := range c.data {
		data = append(data, []byte(strings.TrimPrefix(text, charset.ByteOrderMark)))
	}
	if len(data) == 0 {
		if command.IsTerminal(c.In) {
			fmt.Fprintln(c.Err, "enter one event per line; end with Ctrl-D")
		}
		text, err := io.ReadAll(io.LimitReader(c.In, recordcmd.MaxLineBytes+1))
		if err != nil {
			return nil, fmt.Errorf("read standard input: %w", err)
		}
		if len(text) > recordcmd.MaxLineBytes {
			return nil, command.WithHint(fmt.Errorf("standard input has more than %d bytes", recordcmd.MaxLineBytes), "append in parts: one append takes up to 1000 events and 4 MiB")
		}
		if data, err = splitEvents(text); err != nil {
			return nil, err
		}
	}
	if len(data) == 0 {
		return nil, command.Usagef("nothing to append; give --data or lines on standard input")
	}
	id := c.id
	if id == "" {
		id = uuid.NewString()
	}
	now := time.Now()
	events := make([]client.Event, len(data))
	for i := range data {
		events[i] = client.Event{ID: id, Type: c.kind, Source: c.source, Time: now, Data: data[i]}
		if len(data) > 1 {
			events[i].ID = fmt.Sprintf("%s-%d", id, i+1)
		}
		for name, value := range extensions {
			events[i].Extensions = append(events[i].Extensions, client.Attribute{Name: name, Value: value})
		}
		if len(c.tags) > 0 {
			if err := events[i].SetTags(c.tags...); err != nil {
				return nil, command.Usagef("--tag: %w", err)
			}
		}
	}
	return events, nil
}

// checkFlags checks that flags are valid UTF-8, like standard input.
func (c *streamAppend) checkFlags() error {
	for _, flag := range []struct {
		name  string
		texts []string
	}{
		{"--data", c.data}, {"--id", []string{c.id}}, {"--type", []string{c.kind}}, {"--source", []string{c.source}}, {"--extension", c.extensions},
	} {
		for _, text := range flag.texts {
			if !utf8.ValidString(text) {
				return command.WithHint(fmt.Errorf("%s is not UTF-8", flag.name), "switch the terminal or the script to UTF-8; nothing was appended")
			}
		}
	}
	return nil
}
