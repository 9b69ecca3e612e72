package framework

import (
	"encoding/json"
	"fmt"
	"reflect"
	"regexp"
	"sync/atomic"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/internal/fastjson"
	"github.com/stela-db/stela/services/state"
)

// A Component is an Entity or a ReadModel, without its type parameter.
type Component interface {
	// Definition returns the definition to run. Its Name is the component's name in URLs.
	Definition() Definition
	// Topics returns the topics that the component owns, for Config.Topics.
	Topics() []client.Topic
	// Commands returns the names of the commands, sorted.
	Commands() []string
	// NewCommand decodes a command for Service.Command from its JSON. Commands with the same name,
	// stream and id take effect once. An empty id stands for a random one.
	NewCommand(name, stream, id string, body []byte) (event.StoredEvent, error)
	// State returns the state of a stream, and whether the stream exists.
	State(tx *state.Tx, stream string) (any, bool)
}

var validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,199}$`)

// mistake reports a wrong declaration. It panics, as http.ServeMux does, because declarations run at
// the start of a program and do not depend on its input.
func mistake(format string, args ...any) {
	panic("BUG: framework: " + fmt.Sprintf(format, args...))
}

// checkName checks a name that becomes part of URLs, topic names or ids.
func checkName(kind, name string, taken bool) {
	if !validName.MatchString(name) {
		mistake("%s name %q is invalid: use up to 200 letters, digits, '.', '_' and '-', starting with a letter or digit", kind, name)
	}
	if taken {
		mistake("%s %q is declared twice", kind, name)
	}
}

// checkFields rejects a type with fields that JSON would drop without an error.
func checkFields(t reflect.Type, seen map[reflect.Type]bool) {
	if seen[t] || hasOwnJSON(t) {
		return
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		if t.Kind() == reflect.Map && t.Elem().Kind() == reflect.Struct && hasOwnJSON(t.Elem()) && !isMarshaler(t.Elem()) {
			mistake("the values of %s would be lost in JSON: make them pointers", t)
		}
		checkFields(t.Elem(), seen)
	case reflect.Struct:
		for field := range t.Fields() {
			if field.Tag.Get("json") == "-" {
				continue
			}
			if !field.IsExported() && (!field.Anonymous || field.Type.Kind() != reflect.Struct) {
				mistake("field %s of %s would be lost in JSON: export it", field.Name, t)
			}
			checkFields(field.Type, seen)
		}
	default:
	}
}

// A named value is an event.Event whose Go type needs no methods.
type named struct {
	name  string
	value any
}

func (n named) EventType() string            { return n.name }
func (n named) MarshalJSON() ([]byte, error) { return json.Marshal(fastjson.Addressable(n.value)) }

// An encoded event is one that a handler has appended, with its JSON.
type encoded struct {
	named
	data []byte
}

// marshal returns the JSON of an event.
func marshal(e event.Event) ([]byte, error) {
	if e, ok := e.(*encoded); ok {
		return e.data, nil
	}
	return fastjson.Marshal(fastjson.Addressable(e))
}

// bindInput returns a handler for a decoded input. The handler may change its argument and then run
// again, so each run after the first decodes a copy of its own.
func bindInput[S, E any](first E, decode func() (E, error), handle func(*Decider, S, E) error) handler[S] {
	var used atomic.Bool
	return func(d *Decider, s S) error {
		if !used.Swap(true) {
			return handle(d, s, first)
		}
		e, err := decode()
		if err != nil {
			return err
		}
		return handle(d, s, e)
	}
}

// unmarshal decodes an event. It ignores unknown fields, which a newer writer may have added. An
// event without data is the zero value.
func unmarshal[E any](name string, data []byte) (E, error) {
	var e E
	if len(data) == 0 {
		return e, nil
	}
	if err := fastjson.Unmarshal(data, &e); err != nil {
		return e, fmt.Errorf("parse %s: %w", name, err)
	}
	return e, nil
}
