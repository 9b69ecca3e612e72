package framework

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/state"
)

// entityPartitions is the number of partitions of a topic that an entity creates.
const entityPartitions = 6

// An Entity is a service whose topic has one stream per id, each folded into a state of type S.
// Declare its parts with Event, Command, On, Timer and Call before it runs. These functions panic
// on a wrong declaration.
type Entity[S any] struct {
	name     string
	rows     state.Table[entityRow[S]]
	decoders map[string]func([]byte) (event.Event, error)
	folds    map[string]func(*S, any)
	names    map[reflect.Type]string // the name under which a Go type is appended
	commands map[string]func(body []byte) (handler[S], error)
	sources  sources
	timers   []timer[S]
	calls    []call[S]
	personal personalTypes
}

// An entityRow is everything that the fold keeps for one stream.
type entityRow[S any] struct {
	State  S                     `json:"state"`
	Timers map[string]timerState `json:"timers,omitempty"`
	Calls  map[string]callState  `json:"calls,omitempty"`
}

// A handler is the decision on one input, with the input's data bound. It travels as the value of
// the input's Data.
type handler[S any] func(d *Decider, s S) error

// NewEntity returns an entity. The name is that of the service and of its topic. S is stored as
// JSON, so its fields must be exported; a stream without events has the zero value.
func NewEntity[S any](name string) *Entity[S] {
	checkName("entity", name, false)
	c := &Entity[S]{
		name: name, rows: state.NewTable[entityRow[S]]("entity"),
		decoders: map[string]func([]byte) (event.Event, error){}, folds: map[string]func(*S, any){},
		names: map[reflect.Type]string{}, commands: map[string]func([]byte) (handler[S], error){}, sources: sources{},
	}
	declare[S](&c.personal)
	return c
}

// Event declares an event type and how it changes the state. The fold must be pure: no clock, no
// randomness, no I/O.
//
// To keep reading a type that is no longer written, declare its old name too, with its old Go type
// and a fold that converts it. A Go type that has several names is appended under the first.
func Event[S, E any](c *Entity[S], name string, fold func(s *S, e E)) {
	if name == "" || c.folds[name] != nil {
		mistake("event %q of %s needs a name of its own", name, c.name)
	}
	if field := declareRecord[E](&c.personal, c.name, name).Unowned; field != "" {
		mistake(`%s does not say whose data it is: add the tag personal:"F" if the field F has the person's id, or personal:"stream"`, field)
	}
	if t := reflect.TypeFor[E](); c.names[t] == "" {
		c.names[t] = name
	}
	c.folds[name] = func(s *S, e any) { fold(s, e.(E)) }
	c.decoders[name] = func(data []byte) (event.Event, error) {
		e, err := unmarshal[E](name, data)
		return named{name, e}, err
	}
}

// EventOf returns a value of a type that Event declared as an event with its type name.
func (c *Entity[S]) EventOf(value any) (event.Event, error) {
	name, known := c.names[reflect.TypeOf(value)]
	if !known {
		return nil, fmt.Errorf("%T is not an event of %s: declare it with framework.Event", value, c.name)
	}
	return named{name, value}, nil
}

// storedEvent returns a value as the fold will later read it from the log, with its personal fields
// encrypted. keys may be nil.
func (c *Entity[S]) storedEvent(ctx context.Context, keys *personal.Keys, stream string, value any) (event.Event, error) {
	e, err := c.EventOf(value)
	if err != nil {
		return nil, err
	}
	name := e.EventType()
	var data []byte
	if keys != nil {
		data, err = keys.Marshal(ctx, stream, value)
	} else {
		data, err = json.Marshal(value)
	}
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", name, err)
	}
	return c.decoders[name](data)
}

// Definition implements Component.
func (c *Entity[S]) Definition() Definition {
	d := Definition{
		Name: c.name, Topic: c.name, Inputs: c.sources.topics(),
		Decoders: map[string]event.Decoder{c.name: {Writer: c.name, Types: c.decoders}},
		Fold:     c.fold, Stream: targetOf, Erase: c.erase,
		DecideAt: func(tx *state.Tx, in event.StoredEvent, now time.Time) (Decision, error) {
			return c.decide(context.Background(), nil, tx, in, now)
		},
		sources: c.sources, hasTimers: len(c.timers) > 0, personal: c.personal, decideWithKeys: c.decide,
	}
	for _, call := range c.calls {
		d.Effects = append(d.Effects, call.effect)
	}
	return d
}

// Topics implements Component. The entity's topic is an event store without retention.
func (c *Entity[S]) Topics() []client.Topic {
	return []client.Topic{client.EventStoreTopic(c.name, entityPartitions)}
}

// Get returns the state of a stream, and whether the stream has events.
func (c *Entity[S]) Get(tx *state.Tx, stream string) (S, bool) {
	row, found := c.rows.Get(tx, stream)
	return row.State, found
}

// State implements Component.
func (c *Entity[S]) State(tx *state.Tx, stream string) (any, bool) { return c.Get(tx, stream) }

func (c *Entity[S]) fold(tx *state.Tx, e event.StoredEvent) error {
	row, _ := c.rows.Get(tx, e.Stream)
	c.folds[e.Type](&row.State, e.Data.(named).value)
	c.foldTimers(tx, &row, &e)
	if err := c.foldCalls(tx, &row, &e); err != nil {
		return err
	}
	c.rows.Put(tx, row, e.Stream)
	return nil
}

// erase removes the state, the timers and the calls of a stream.
func (c *Entity[S]) erase(tx *state.Tx, _, stream string) {
	row, _ := c.rows.Get(tx, stream)
	for name, t := range row.Timers {
		timerRows.Delete(tx, dueText(t.Due), stream, name)
	}
	for name := range row.Calls {
		pendingCalls.Delete(tx, name, stream)
	}
	c.rows.Delete(tx, stream)
}

func (c *Entity[S]) decide(ctx context.Context, keys *personal.Keys, tx *state.Tx, in event.StoredEvent, now time.Time) (Decision, error) {
	stream, data := targetOf(in), in.Data
	if r, ok := data.(routed); ok {
		data = r.named
	}
	n, _ := data.(named)
	row, exists := c.rows.Get(tx, stream)
	d := &Decider{ctx: ctx, keys: keys, stream: stream, exists: exists, now: now.UTC(), eventOf: c.storedEvent}
	switch value := n.value.(type) {
	case handler[S]:
		return d.decision(value(d, row.State))
	case dueTimer:
		return d.decision(c.fire(d, &row, value))
	}
	return Decision{}, fmt.Errorf("%s is not an input of %s: make commands with NewCommand", in.Type, c.name)
}
