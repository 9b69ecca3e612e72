package streamcmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/charset"
)

// splitEvents returns the data of the events in text. If every line that is not empty is a JSON value, each is an event.
// Otherwise each JSON value is one or, if the text is a single array, each of its elements.
func splitEvents(text []byte) ([][]byte, error) {
	text, err := charset.Decode(text)
	if err != nil {
		return nil, command.WithHint(fmt.Errorf("standard input: %w", err), "nothing was appended")
	}
	text = charset.UnixLines(text)
	var lines [][]byte
	whole := true
	for text := range bytes.Lines(text) {
		if text = bytes.TrimSpace(text); len(text) > 0 {
			lines = append(lines, text)
			whole = whole && json.Valid(text)
		}
	}
	if whole {
		return lines, nil
	}
	var values []json.RawMessage
	decoder := json.NewDecoder(bytes.NewReader(text))
	for {
		var value json.RawMessage
		err := decoder.Decode(&value)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, explainJSON(text, decoder.InputOffset(), err)
		}
		values = append(values, value)
	}
	if len(values) == 1 && values[0][0] == '[' {
		array := values[0]
		values = nil
		if err := json.Unmarshal(array, &values); err != nil {
			return nil, fmt.Errorf("standard input: %w", err)
		}
	}
	data := make([][]byte, len(values))
	for i, value := range values {
		var b bytes.Buffer
		if err := json.Compact(&b, value); err != nil {
			return nil, fmt.Errorf("event %d of standard input: %w", i+1, err)
		}
		data[i] = b.Bytes()
	}
	return data, nil
}

// explainJSON adds the line and column of a JSON error. from is the end of the last valid value.
func explainJSON(text []byte, from int64, err error) error {
	at := from
	var syntax *json.SyntaxError
	switch {
	case errors.As(err, &syntax):
		at = max(syntax.Offset-1, 0)
	case errors.Is(err, io.ErrUnexpectedEOF):
		at = int64(len(bytes.TrimRight(text, " \t\r\n")))
		err = errors.New("unterminated value")
	}
	line, column := lineAndColumn(text[:min(at, int64(len(text)))])
	return command.WithHint(fmt.Errorf("line %d, column %d of standard input is not JSON: %w", line, column, err), "write one JSON value per line; nothing was appended")
}

// lineAndColumn returns the place of the byte that follows before. Both count from 1.
func lineAndColumn(before []byte) (line, column int) {
	return bytes.Count(before, []byte("\n")) + 1, len(before) - bytes.LastIndexByte(before, '\n')
}

// newestEvents is how many of a stream's events explainRepeated compares.
const newestEvents = 1000

// explainRepeated adds to a conflict which of the events are in the stream already. A user who only learned the stream's
// version might append them a second time.
func explainRepeated(ctx context.Context, stream *client.Stream, events []client.Event, err error) error {
	var conflict *client.ConflictError
	if !errors.As(err, &conflict) || conflict.Actual < 0 {
		return explainStream(err)
	}
	there, _, readError := stream.Read(ctx, client.ReadRequest{FromEnd: true, Backward: true, Limit: newestEvents})
	if readError != nil {
		return explainStream(err)
	}
	versions := map[[2]string]int64{}
	for _, e := range there {
		versions[[2]string{e.Source, e.ID}] = e.Version
	}
	var known, missing []string
	for _, e := range events {
		if version, ok := versions[[2]string{e.Source, e.ID}]; ok {
			known = append(known, fmt.Sprintf("%s (version %d)", e.ID, version))
		} else {
			missing = append(missing, e.ID)
		}
	}
	switch {
	case len(known) == 0:
		return explainStream(err)
	case len(missing) == 0:
		return command.WithHint(fmt.Errorf("%w; all events are in the stream already, at other versions: %s", err, cli.JoinNames(known)), "there is nothing left to append")
	}
	return command.WithHint(fmt.Errorf("nothing was appended: %s in the stream already, %s not", formatAre(known), formatAre(missing)),
		"append only the new ones, with another --id")
}

func formatAre(names []string) string {
	if len(names) == 1 {
		return names[0] + " is"
	}
	return cli.JoinNames(names) + " are"
}
