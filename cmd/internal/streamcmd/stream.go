package streamcmd

import (
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/recordcmd"
)

// New returns the command 'stela stream'.
func New(g *cli.Globals) *cobra.Command {
	return cli.NewParent("stream", "Append to, read, list and erase streams of events",
		newStreamAppend(g), newStreamCommit(g), newStreamRead(g), newStreamFollow(g), newStreamList(g),
		newStreamTruncate(g), newStreamErase(g), newRecordErase(g))
}

// parseExpected reads --expect.
func parseExpected(text string) (client.Expected, error) {
	switch text {
	case "any":
		return client.ExpectAny, nil
	case "none":
		return client.ExpectNone, nil
	case "exists":
		return client.ExpectExists, nil
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 0 {
		return 0, command.Usagef("--expect is %q; use any, none, exists or the version of the last event", text)
	}
	return client.Expected(n), nil
}

// A printedEvent is the JSON and YAML output of an event.
type printedEvent struct {
	Version    int64             `json:"version"`
	ID         string            `json:"id"`
	Type       string            `json:"type"`
	Source     string            `json:"source"`
	Subject    string            `json:"subject,omitempty"`
	Time       string            `json:"time,omitempty"`
	Extensions map[string]string `json:"extensions,omitempty"`
	Data       any               `json:"data"`
	// Record is what an upload stores, since the other members lack some of its bytes.
	Record json.RawMessage `json:"record,omitempty"`
}

func printEvent(event client.Event) printedEvent {
	printed := printedEvent{
		Version: event.Version, ID: event.ID, Type: event.Type, Source: event.Source, Subject: event.Subject,
		Data: recordcmd.TextOrBytes(event.Data), Record: event.Record,
	}
	if utf8.Valid(event.Data) && json.Valid(event.Data) {
		printed.Data = json.RawMessage(event.Data) // decoding would round long numbers
	}
	if !event.Time.IsZero() {
		printed.Time = event.Time.UTC().Format(time.RFC3339Nano)
	}
	for _, extension := range event.Extensions {
		if printed.Extensions == nil {
			printed.Extensions = map[string]string{}
		}
		printed.Extensions[extension.Name] = extension.Value
	}
	return printed
}

// explainStream adds the next step to errors of the event store.
func explainStream(err error) error {
	var conflict *client.ConflictError
	var refused *client.StatusError
	var truncated *client.TruncatedError
	switch {
	case errors.As(err, &truncated):
		return command.WithHint(err, "leave out --from, or use --from %d", truncated.Start)
	case errors.As(err, &conflict):
		if conflict.Actual < 0 {
			return command.WithHint(err, "the stream has no events: use --expect none")
		}
		return command.WithHint(err, "read the newer events ('stela stream read') and retry with --expect %d", conflict.Actual)
	case errors.Is(err, client.ErrStreamNotFound):
		return command.WithHint(err, "append its first event with 'stela stream append'")
	case errors.As(err, &refused) && refused.Status == 404:
		return command.WithHint(err, "create the topic with 'stela topic create TOPIC -c eventstore.enable=true'")
	case errors.As(err, &refused) && refused.Kind == "not-event-store" && !strings.Contains(refused.Detail, ";"): // A refused conversion has its own advice.
		return command.WithHint(err, "convert it with 'stela topic alter TOPIC -c eventstore.enable=true', or use another topic")
	}
	return err
}

// eventHeader returns the columns of eventRow.
func eventHeader() []string { return []string{"VERSION", "TIME", "TYPE", "DATA"} }

// eventRow adds an event to a table.
func eventRow(t *command.Table, event client.Event) {
	at := ""
	if !event.Time.IsZero() {
		at = event.Time.UTC().Format("2006-01-02T15:04:05.000Z")
	}
	t.Rows = append(t.Rows, []string{strconv.FormatInt(event.Version, 10), at, event.Type, string(event.Data)})
}
