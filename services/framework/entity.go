package framework

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/framework/internal/jsonmembers"
	"github.com/stela-db/stela/services/framework/internal/oncall"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/framework/internal/routing"
	"github.com/stela-db/stela/services/internal/fastjson"
	"github.com/stela-db/stela/services/state"
)

// entityPartitions is the default number of partitions of an entity's topic.
const entityPartitions = 6

// An Entity is a service whose topic has one stream per id, each folded into a state of type S.
// Declare its parts with Event, Command, On, NewCall and NewTimer before it runs. These functions
// panic on a wrong declaration.
type Entity[S any] struct {
	name       string // in the log
	renamed    string // the name in URLs after RenamedFrom, or ""
	topic      client.Topic
	version    int
	divided    bool
	rows       state.Table[entityRow[S]]
	decoders   map[string]func([]byte) (event.Event, error)
	folds      map[string]func(Folder, *S, any)
	names      map[reflect.Type]string // the name under which a Go type is appended
	commands   map[string]func(body []byte) (handler[S], error)
	bodies     map[string]*jsonmembers.Layout // of the commands
	sources    sources
	trusted    map[string]*trustedTopic
	unordered  []string
	tables     []string // the names of the Rows
	outbox     outboxDeclarations[S]
	backfills  []backfill
	personal   personalTypes
	starts     map[reaction]time.Time
	rules      map[reaction]routing.Rule
	topicRules map[string]routing.Rule
	shape      []string // describes each declaration that the rows depend on, starting with the state

	hasOwnTopic   bool // SetTopic has named it
	events        map[string]deploy.Event
	reads         []deploy.Read
	firstNames    firstNames
	acceptsParked int64
	retired       []deploy.Item
}

// An entityRow is the stored form of a stream's state.
type entityRow[S any] struct {
	State S `json:"state"`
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
		topic: client.EventStoreTopic(name, entityPartitions), trusted: map[string]*trustedTopic{},
		decoders: map[string]func([]byte) (event.Event, error){}, folds: map[string]func(Folder, *S, any){},
		names: map[reflect.Type]string{}, commands: map[string]func([]byte) (handler[S], error){}, sources: sources{},
		starts: map[reaction]time.Time{}, events: map[string]deploy.Event{}, firstNames: firstNames{},
		rules: map[reaction]routing.Rule{}, topicRules: map[string]routing.Rule{}, bodies: map[string]*jsonmembers.Layout{},
		shape: []string{stateShape[S]("entity", name)},
	}
	declare[S](&c.personal)
	return c
}

// SetTopic gives the entity's topic another name than the service, or another number of partitions
// than 6. It must come before On, Trust and Event. An existing topic keeps its partitions.
func (c *Entity[S]) SetTopic(name string, partitions int32) {
	checkName("topic", name, false)
	if partitions < 1 || len(c.folds)+len(c.sources)+len(c.trusted) > 0 {
		mistake("topic %s needs at least one partition, and must be set before other declarations", name)
	}
	c.topic, c.hasOwnTopic = client.EventStoreTopic(name, partitions), true
}

// SetStateVersion keeps the state of a long history across builds. Without it, an instance folds its state
// again whenever its executable has changed. With a number other than 0, it does so only when the number or a
// declaration changes, so raise the number after every change to the code of a fold.
func (c *Entity[S]) SetStateVersion(version int) { c.version = version }

// Event declares an event type and how it changes the state. The fold must be pure: no clock, no
// randomness, no I/O.
//
// A Go type that has several names is appended under the first. To keep reading a type that is no
// longer written, see Entity.RenameEvent and Upcast.
func Event[S, E any](c *Entity[S], name string, fold func(s *S, e E)) {
	EventWithRows(c, name, func(_ Folder, s *S, e E) { fold(s, e) })
}

// EventWithRows is Event for a fold that also changes the stream's Rows.
func EventWithRows[S, E any](c *Entity[S], name string, fold func(f Folder, s *S, e E)) {
	if field := declareRecord[E](&c.personal, c.topic.Name, name).Unowned; field != "" {
		mistake(`%s does not say whose data it is: add the tag personal:"F" if the field F has the person's id, or personal:"stream"`, field)
	}
	if t := reflect.TypeFor[E](); c.names[t] == "" {
		c.names[t] = name
	}
	c.addEvent(name, describeEvent[E](), func(f Folder, s *S, e any) { fold(f, s, e.(E)) }, func(data []byte) (event.Event, error) {
		e, err := unmarshal[E](name, data)
		return named{name, e}, err
	})
}

func (c *Entity[S]) addEvent(name string, described deploy.Event, fold func(Folder, *S, any), decode func([]byte) (event.Event, error)) {
	if name == "" || name == outbox.Type || c.folds[name] != nil {
		mistake("event %q of %s needs a name of its own", name, c.name)
	}
	c.events[name], c.folds[name], c.decoders[name] = described, fold, decode
}

// EventOf returns a value of a type that Event declared as an event with its type name.
func (c *Entity[S]) EventOf(value any) (event.Event, error) {
	name, known := c.names[reflect.TypeOf(value)]
	if !known {
		return nil, fmt.Errorf("%T is not an event of %s: declare it with framework.Event", value, c.name)
	}
	return named{name, value}, nil
}

// storedEvent returns a value with its JSON, and with its personal fields encrypted. keys may be nil.
func (c *Entity[S]) storedEvent(ctx context.Context, keys *personal.Keys, stream string, value any) (event.Event, error) {
	e, err := c.EventOf(value)
	if err != nil {
		return nil, err
	}
	name := e.EventType()
	var data []byte
	if keys != nil {
		data, err = keys.Marshal(ctx, stream, fastjson.Addressable(value))
	} else {
		data, err = fastjson.Marshal(fastjson.Addressable(value))
	}
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", name, err)
	}
	// The fold must get what it will get from the log.
	if e, err = c.decoders[name](data); err != nil {
		return nil, fmt.Errorf("%T would not read back from its JSON: %w", value, err)
	}
	if path, lost := firstLoss(reflect.ValueOf(value), reflect.ValueOf(e.(named).value)); lost {
		return nil, fmt.Errorf("%T%s would not read back from its JSON as written: give it a JSON name of its own, and a type that keeps the value", value, path)
	}
	return &encoded{named: e.(named), data: data}, nil
}

// Definition implements Component.
func (c *Entity[S]) Definition() Definition {
	d := Definition{
		Name: c.name, Topic: c.topic.Name, Inputs: c.sources.topics(), Unordered: c.unordered,
		StateVersion: c.version, Partitioned: []string{c.topic.Name}, divided: c.divided,
		Decoders: map[string]event.Decoder{c.topic.Name: {Writer: c.name, Types: c.decoders}},
		Fold:     c.fold, isEntity: true, streamOf: targetOf, Erase: c.erase,
		shape: strings.Join(slices.Sorted(slices.Values(c.shape)), "\n"), starts: c.starts, rules: c.rules,
		declared: c.describe(), eventDecoders: c.decoders, firstNames: c.firstNames,
		decideAt: func(tx *state.Tx, in event.StoredEvent, now time.Time) (Decision, error) {
			return c.decide(context.Background(), nil, tx, in, now)
		},
		sources: c.sources, personal: c.personal, decideWithKeys: c.decide, bodies: c.bodies,
	}
	if c.renamed != "" {
		d.Name, d.firstName = c.renamed, c.name
	}
	c.addTrusted(&d)
	c.checkRules()
	for _, topic := range c.unordered {
		if !slices.Contains(d.Inputs, topic) {
			mistake("%s does not read the unordered topic %s: declare a reaction with On", c.name, topic)
		}
	}
	c.outbox.addTo(&d)
	for _, b := range c.backfills {
		d.backfills, d.declared.Backfills = append(d.backfills, b), append(d.declared.Backfills, b.name)
	}
	return d
}

// Topics implements Component. The entity's topic is an event store without retention.
func (c *Entity[S]) Topics() []client.Topic {
	return []client.Topic{c.topic}
}

// Get returns the state of a stream, and whether the stream has events.
func (c *Entity[S]) Get(tx *state.Tx, stream string) (S, bool) {
	row, found := c.rows.Get(tx, stream)
	return row.State, found
}

// State implements Component.
func (c *Entity[S]) State(tx *state.Tx, stream string) (any, bool) { return c.Get(tx, stream) }

func (c *Entity[S]) fold(tx *state.Tx, e event.StoredEvent) (err error) {
	data := e.Data
	switch d := data.(type) {
	case *encoded:
		data = d.named
	case unread:
		if d == outbox.Type {
			return outbox.Fold(tx, &e)
		}
		if data, err = c.decoders[e.Type](e.Value); err != nil {
			return fmt.Errorf("%w: %w", err, event.ErrUnreadable)
		}
	}
	c.rows.Update(tx, func(row *entityRow[S], _ bool) {
		c.folds[e.Type](Folder{tx, e.Stream, e.Time}, &row.State, data.(named).value)
	}, e.Stream)
	return nil
}

// erase removes the state, the rows and the command results of a stream.
func (c *Entity[S]) erase(tx *state.Tx, _, stream string) {
	for _, name := range c.tables {
		rowsTable[struct{}](name).DeleteAll(tx, stream)
	}
	commandResults.DeleteAll(tx, stream)
	c.rows.Delete(tx, stream)
}

func (c *Entity[S]) decide(ctx context.Context, keys *personal.Keys, tx *state.Tx, in event.StoredEvent, now time.Time) (Decision, error) {
	stream, data := targetOf(in), in.Data
	if r, ok := data.(routed); ok {
		data = r.named
	}
	n, _ := data.(named)
	row, exists := c.rows.Get(tx, stream)
	d := &Decider{ctx: ctx, keys: keys, tx: tx, key: in.Stream, stream: stream, exists: exists, now: now.UTC(), eventOf: c.storedEvent}
	d.inputID, d.inputTime = inputID(&in), in.Time.UTC()
	if len(c.outbox.names) > 0 {
		c.beginOutbox(d, &in, n.value)
	}
	switch value := n.value.(type) {
	case backfillHandler[S]:
		return value.decide(d, row.State, in.ID)
	case handler[S]:
		return d.decision(value(d, row.State))
	case callResponse:
		if call := c.outbox.call(value.name); call != nil {
			return call.respond(d, row.State, value)
		}
	case *oncall.Step:
		return Decision{changes: value.Decide(tx, d.now)}, nil
	case *stuckTimer:
		return value.decide(d), nil
	case dueTimer:
		if timer := c.outbox.timer(value.Declared); timer != nil {
			return timer.fire(d, row.State, value.Alarm)
		}
	}
	return Decision{}, fmt.Errorf("%s is not an input of %s: make commands with NewCommand", in.Type, c.name)
}
