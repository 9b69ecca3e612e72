package framework

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/internal/strictjson"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/jsonmembers"
)

// maxCommandID bounds the id of a command.
const maxCommandID = 256

// Command declares a command with a JSON body of type C. The handler gets the stream's state and
// appends events, or returns Refuse. Any other error, or a panic, fails this command alone.
func Command[S, C any](c *Entity[S], name string, handle func(d *Decider, s S, command C) error) {
	checkName("command", name, c.commands[name] != nil)
	marking := declare[C](&c.personal)
	c.bodies[name] = jsonmembers.Of(reflect.TypeFor[C]())
	c.commands[name] = func(body []byte) (handler[S], error) {
		command, err := decodeStrictly[C](body)
		if err != nil {
			return nil, err
		}
		// The service would otherwise decrypt any value that a caller has copied from the log.
		if marking.Personal && !personal.IsPlaintext(command) {
			return nil, errors.New("a personal field is encrypted or forgotten: send its plaintext")
		}
		return bindInput(command, func() (C, error) { return decodeStrictly[C](body) }, handle), nil
	}
}

// Commands implements Component.
func (c *Entity[S]) Commands() []string { return slices.Sorted(maps.Keys(c.commands)) }

// NewCommand implements Component. An empty body is the zero value; unknown fields are an error.
func (c *Entity[S]) NewCommand(name, stream, id string, body []byte) (event.StoredEvent, error) {
	bind, known := c.commands[name]
	switch {
	case !known:
		return event.StoredEvent{}, fmt.Errorf("%s has no command %q; it has: %s", c.name, name, cmp.Or(strings.Join(c.Commands(), ", "), "none"))
	case stream == "" || !isText(stream):
		return event.StoredEvent{}, fmt.Errorf("command %s needs a stream id in UTF-8 without control characters", name)
	case len(id) > maxCommandID || !isText(id):
		return event.StoredEvent{}, fmt.Errorf("the id of a command must be at most %d bytes of UTF-8 without control characters", maxCommandID)
	}
	body = bytes.Clone(body)
	handle, err := bind(body)
	if err != nil {
		return event.StoredEvent{}, fmt.Errorf("body of command %s: %w", name, err)
	}
	if id == "" {
		id = rand.Text()
	}
	in := newInput(c.name, name, stream, id)
	in.Correlation = in.ID // Other streams may use the same id, and a story would then mix their records.
	in.Data = named{name, handler[S](func(d *Decider, s S) error {
		d.inputID = id
		return handle(d, s)
	})}
	if in.Value = body; c.personal.used || len(body) == 0 {
		in.Value = c.bodies[name].Hide(body)
	}
	return in, nil
}

// newInput returns an input that no topic holds. Its id depends on all arguments, so equal ids of
// different commands or streams do not collide.
func newInput(service, name, stream, id string) event.StoredEvent {
	return event.StoredEvent{
		Partition: -1, Offset: -1, Version: -1, Stream: stream, Type: name,
		ID: event.StepID(service, name+" "+id, stream),
	}
}

func isText(s string) bool { return utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl) }

func decodeStrictly[C any](body []byte) (command C, err error) {
	if !utf8.Valid(body) {
		return command, errors.New("not valid UTF-8")
	}
	if err := strictjson.CheckMembers(body, &command); err != nil {
		return command, err
	}
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.DisallowUnknownFields()
	err = decoder.Decode(&command)
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return command, fmt.Errorf("%s must be of type %s, not a JSON %s", cmp.Or(wrong.Field, "the value"), wrong.Type, wrong.Value)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return command, errors.New(strings.TrimPrefix(err.Error(), "json: "))
	}
	if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
		return command, errors.New("text follows the JSON value")
	}
	return command, nil
}
