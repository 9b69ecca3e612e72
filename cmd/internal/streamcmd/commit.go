package streamcmd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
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

type streamCommit struct {
	*cli.Globals
	id      string
	timeout time.Duration
	// chosenIDs says that --id or the document gives an event its id.
	chosenIDs bool
}

func newStreamCommit(g *cli.Globals) *cobra.Command {
	c := &streamCommit{Globals: g}
	cmd := &cobra.Command{
		Use:   "commit TOPIC [FILE]",
		Short: "Append to several streams atomically, with a condition",
		Long: `Append all events of a JSON document or none, to a topic with one partition. The
document comes from FILE or standard input, in the format of the HTTP API:

  {"events": [
     {"partitionkey": "math", "type": "joined", "tags": "student:ada", "data": {}},
     {"partitionkey": "ada", "type": "charged", "data": {"amount": 500}}],
   "expected": {"math": 3, "ada": "exists"},
   "condition": {
     "failIfEventsMatch": {"items": [{"types": ["joined"], "tags": ["student:ada"]}]},
     "after": 12}}

partitionkey names an event's stream; its id, source, time and specversion have
defaults. expected and condition are optional. A condition needs a topic with
eventstore.tags=true, and fails if an event after that position matches.
Repeating a command with the same event ids appends its events only once.`,
		Example: `  stela stream commit school request.json --id request-17
  echo '{"events":[{"partitionkey":"a","type":"opened"}]}' | stela stream commit school`,
		Args: cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error { return c.run(cmd.Context(), args[0], args[1:]) },
	}
	cmd.Flags().StringVar(&c.id, "id", "", "id for events without one; -1, -2 … is appended (default random)")
	cmd.Flags().DurationVar(&c.timeout, "timeout", cli.ResponseTimeout, "how long to retry while the cluster is not responding")
	return cmd
}

func (c *streamCommit) run(ctx context.Context, topic string, files []string) error {
	if c.timeout <= 0 {
		return command.Usagef("--timeout is %v; use a positive duration", c.timeout)
	}
	if !utf8.ValidString(c.id) {
		return command.Usagef("--id is not UTF-8; switch the terminal or the script to UTF-8")
	}
	document, err := c.readDocument(files)
	if err == nil {
		document, err = c.addDefaults(document)
	}
	if err != nil {
		return command.WithHint(err, "nothing was appended; see 'stela stream commit --help'")
	}
	cl, err := c.AppendLibrary(c.chosenIDs)
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	var result client.TopicAppendResult
	done := make(chan struct{})
	go func() { // ends with ctx at the latest
		defer close(done)
		result, err = cl.AppendJSON(ctx, topic, document)
	}()
	select {
	case <-done:
	case <-time.After(cli.ProgressAfter):
		fmt.Fprintf(c.Err, "waiting for the cluster, for up to %v\n", c.timeout)
		<-done
	}
	if err != nil {
		return c.explain(ctx, err)
	}
	t := &command.Table{Header: []string{"KEY", "VERSION", "POSITION", "NEW"}}
	for _, key := range slices.Sorted(maps.Keys(result.Versions)) {
		t.Add(key, result.Versions[key], result.Position, !result.Duplicate)
	}
	return c.Print(result, t)
}

// readDocument returns the valid JSON of the file, or of standard input if there is none.
func (c *streamCommit) readDocument(files []string) ([]byte, error) {
	name, in := "standard input", c.In
	if len(files) > 0 && files[0] != "-" {
		file, err := os.Open(files[0])
		if err != nil {
			return nil, err
		}
		defer file.Close()
		name, in = files[0], file
	} else if command.IsTerminal(in) {
		fmt.Fprintln(c.Err, "enter the JSON document; end with Ctrl-D")
	}
	text, err := io.ReadAll(io.LimitReader(in, recordcmd.MaxLineBytes+1))
	if len(text) > recordcmd.MaxLineBytes {
		return nil, fmt.Errorf("%s has more than %d bytes", name, recordcmd.MaxLineBytes)
	}
	if err == nil {
		text, err = charset.Decode(text)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	if syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(text, new(json.RawMessage))); ok {
		line, column := lineAndColumn(text[:max(syntax.Offset-1, 0)])
		return nil, fmt.Errorf("line %d, column %d of %s is not JSON: %w", line, column, name, syntax)
	}
	return text, nil
}

// addDefaults inserts the attributes that events lack, and sets c.id if it makes up ids. The rest
// stays as it is written, so that the server sees a misspelled or repeated member.
func (c *streamCommit) addDefaults(document []byte) ([]byte, error) {
	raw, end := findMember(document, "events")
	var list []json.RawMessage
	if json.Unmarshal(raw, &list) != nil || len(list) == 0 {
		return nil, errors.New(`the document has no list of "events"`)
	}
	id, usedID := cmp.Or(c.id, uuid.NewString()), false
	var events [][]byte
	for i, event := range list {
		var members map[string]json.RawMessage
		if json.Unmarshal(event, &members) != nil || members["type"] == nil {
			return nil, fmt.Errorf(`event %d is not an object with a "type"`, i+1)
		}
		c.chosenIDs = c.chosenIDs || c.id != "" || members["id"] != nil
		text := []byte{'{'}
		for _, a := range [][2]string{
			{"specversion", "1.0"}, {"id", fmt.Sprintf("%s-%d", id, i+1)}, {"source", "/cli"}, {"time", time.Now().UTC().Format(time.RFC3339Nano)},
		} {
			if members[a[0]] == nil {
				value, _ := json.Marshal(a[1]) // A string always marshals.
				text, usedID = fmt.Appendf(text, "%q:%s,", a[0], value), usedID || a[0] == "id"
			}
		}
		events = append(events, append(text, event[1:]...))
	}
	if usedID {
		c.id = id
	} else if c.id != "" {
		return nil, errors.New("--id has no effect, because every event has an id")
	}
	return slices.Concat(document[:end-len(raw)+1], bytes.Join(events, []byte{','}), document[end-1:]), nil
}

// findMember returns the value of an object's member and the offset of its end, or nil.
func findMember(object []byte, name string) (value json.RawMessage, end int) {
	decoder := json.NewDecoder(bytes.NewReader(object))
	for first, _ := decoder.Token(); first == json.Delim('{') && decoder.More(); {
		key, err := decoder.Token()
		if err != nil || decoder.Decode(&value) != nil {
			break
		}
		if key == name {
			return value, int(decoder.InputOffset())
		}
	}
	return nil, 0
}

// explain adds the next step to the error of the append.
func (c *streamCommit) explain(ctx context.Context, err error) error {
	switch {
	case errors.As(err, new(*client.ConflictError)):
		return command.WithHint(err, `nothing was appended; read the stream ('stela stream read') and correct "expected"`)
	case errors.As(err, new(*client.ConditionError)):
		return command.WithHint(err, "nothing was appended; read the matching events ('stela stream follow --tag') and decide again")
	case client.IsUnknownTopic(err):
		return command.WithHint(err, "create the topic with 'stela topic create TOPIC -c eventstore.tags=true'")
	case ctx.Err() != nil && c.id != "":
		return command.WithHint(err, "check --http; the events may be stored, so repeat the command with --id %s", c.id)
	}
	return explainStream(err)
}
