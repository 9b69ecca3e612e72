package framework

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/spans"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/inputs"
	"github.com/stela-db/stela/services/framework/internal/jsonmembers"
	"github.com/stela-db/stela/services/framework/internal/routing"
	"github.com/stela-db/stela/services/internal/panics"
)

// On declares the reaction to events of one type in another topic, from any writer. The type "" is
// that of records without a ce_type header, as plain Kafka producers write them. Other types are
// skipped. The topic's owner creates it; reactions and timers wait until it exists. Records of
// aborted transactions are left out. See StartAt for where a reaction starts.
//
// stream returns the stream to decide on, given the record's key, or "" to skip the event. If
// stream is nil, it is the key, or what RouteByMember or RouteTo say. An event keeps the stream that it
// got first, so the results of a function are stored, at the cost of one more write before the decision.
//
// A refusal is recorded as a rejected input. An event is parked if it is not JSON of type E, if it lacks a member
// of E, or if its handler fails. A member is optional if its field is a pointer, or has the tag omitempty or
// omitzero. Trust makes these rules stricter for a topic.
func On[S, E any](c *Entity[S], topic, eventType string, stream func(key string, e E) string, handle func(d *Decider, s S, e E) error) {
	if topic == c.topic.Name {
		mistake("%s cannot react to its own topic: append both events in one decision, or use a second entity", c.name)
	}
	declareRecord[E](&c.personal, topic, eventType)
	layout, described := jsonmembers.Of(reflect.TypeFor[E]()), describeRead[E](topic, eventType)
	described.Layout, described.Pointers = layout, layout.Pointers()
	c.reads = append(c.reads, described)
	var rule routing.Rule
	if stream == nil {
		rule = c.ruleFor(reaction{Topic: topic, Type: eventType}, reflect.TypeFor[E]())
	}
	subscribe(c.sources, topic, eventType, stream, rule, func(e E, data []byte) any {
		return bindInput(e, func() (E, error) { return unmarshal[E](eventType, data) }, handle)
	})
	read := c.sources[topic][eventType]
	c.sources[topic][eventType] = func(key string, data []byte) (routed, error) {
		r, err := read(key, data)
		if isDecoded := r.layout != nil; !isDecoded {
			return r, err
		}
		r.failure = err
		if missing, _ := layout.Missing(data); missing != nil {
			err := fmt.Errorf("the event lacks %s: correct the name in the Go type, give the field the tag `json:\",omitempty\"` to accept a zero, or drop the input", strings.Join(missing, ", "))
			// A stream that has already decided on the input skips it, so it is best parked in place of the decision.
			// But a function might choose a wrong stream for good, and a shared stream must not hold up other keys.
			if r.value = handler[S](func(*Decider, S) error { return err }); stream != nil || rule.Stream != "" || slices.Contains(c.unordered, topic) {
				r.failure = err
			}
		}
		return r, nil
	}
}

// OnEach is like On, for an event that concerns several streams. Each of them decides on it once,
// independently of the others, so one may refuse it while another appends events. The streams of a
// large event may share its slices and maps, so the handler should not change them.
func OnEach[S, E any](c *Entity[S], topic, eventType string, streams func(key string, e E) []string, handle func(d *Decider, s S, e E) error) {
	if streams == nil {
		mistake("OnEach for type %q needs a function that returns the streams", eventType)
	}
	On(c, topic, eventType, func(string, E) string { return "" }, handle)
	read := c.sources[topic][eventType]
	c.sources[topic][eventType] = func(key string, data []byte) (r routed, err error) {
		defer recoverRouting(&r.failure)
		if r, err = read(key, data); err != nil {
			return r, err
		}
		e, err := unmarshal[E](eventType, data)
		r.targets = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(streams(key, e)))), func(s string) bool { return s == "" })
		if r.failure == nil && len(r.targets)*len(data) > maxCopiedBytes {
			r.value = bindShared(func() (E, error) { return unmarshal[E](eventType, data) }, handle)
		}
		return r, err
	}
}

// Unordered says that the events of an input topic may be decided on in any order. A parked event
// then delays no other, not even one with the same key.
func (c *Entity[S]) Unordered(topic string) { c.unordered = append(c.unordered, topic) }

// sources say how to decode the records of other writers, by topic and type.
type sources map[string]map[string]func(key string, data []byte) (routed, error)

func (s sources) topics() []string { return slices.Sorted(maps.Keys(s)) }

// skips reports whether a record is in one of the topics and has a type that is not declared.
func (s sources) skips(r *client.Record) bool {
	eventType, _ := r.LastHeader(event.HeaderType)
	return s[r.Topic] != nil && s[r.Topic][string(eventType)] == nil
}

// A routed event is an event of another topic with the stream or row that it concerns, "" for none.
type routed struct {
	named
	id      string // the record's own, if the input's is derived from it
	target  string
	targets []string            // of OnEach, in place of target
	layout  *jsonmembers.Layout // of the type that the data was decoded into
	origin  string              // of its cause, once the stream has recognized it
	failure error               // of choosing the streams, which matters only if the input has none yet
}

// An unread event has a type whose JSON was not decoded, because no reaction needs it.
type unread string

func (u unread) EventType() string { return string(u) }

// targetOf returns the stream that an input of an entity is decided on.
func targetOf(in event.StoredEvent) string {
	if r, ok := in.Data.(routed); ok {
		return r.target
	}
	if _, skipped := in.Data.(unread); skipped || in.Foreign || isRemoval(&in) {
		return ""
	}
	return in.Stream
}

// subscribe adds a type to s. The rule applies if target is nil. bind returns the function that later
// handles an event's data.
func subscribe[E any](s sources, topic, eventType string, target func(string, E) string, rule routing.Rule, bind func(e E, data []byte) any) {
	if topic == "" {
		mistake("type %q needs the name of its topic", eventType)
	}
	if s[topic][eventType] != nil {
		mistake("type %q of topic %s is declared twice", eventType, topic)
	}
	if s[topic] == nil {
		s[topic] = map[string]func(string, []byte) (routed, error){}
	}
	choose, layout := rule.Chooser(), jsonmembers.Of(reflect.TypeFor[E]())
	s[topic][eventType] = func(key string, data []byte) (r routed, err error) {
		defer recoverRouting(&err)
		e, err := unmarshal[E]("the value", data)
		if err != nil {
			return routed{}, err
		}
		r = routed{named: named{eventType, bind(e, data)}, layout: layout}
		if target != nil {
			r.target = target(key, e)
		} else {
			r.target, err = choose(key, data)
		}
		return r, err
	}
}

func recoverRouting(err *error) {
	if cause := recover(); cause != nil {
		*err = fmt.Errorf("choosing the stream panicked: %s", panics.Describe(cause))
	}
}

// decode completes e, which has the position, key and time of r. Every header is optional.
func (s sources) decode(e *event.StoredEvent, r *client.Record) error {
	if err := s.unwrap(r); err != nil {
		return fmt.Errorf("%s partition %d offset %d: %w: %w", r.Topic, r.Partition, r.Offset, err, event.ErrUnreadable)
	}
	text := func(name string) string {
		value, _ := r.LastHeader(name)
		return string(value)
	}
	e.Type, e.Source, e.Value = text(event.HeaderType), text(event.HeaderSource), r.Value
	e.Data = unread(e.Type)
	read, wanted := s[r.Topic][e.Type]
	if !wanted {
		return nil
	}
	id := text(event.HeaderID)
	if id == "" {
		e.ID = event.ExternalID(r.Topic, r.Partition, r.Offset)
	} else {
		e.ID = untrustedID(e, id)
	}
	if correlation := text(event.HeaderCorrelation); isText(correlation) {
		e.Correlation = correlation
	}
	if trace := text(event.HeaderTraceParent); trace != "" && isText(trace) {
		e.TraceParent = trace
	} else if plain, found := r.Header(spans.Header); found {
		// Any Kafka producer may have written this header, so only a valid one is passed on.
		e.TraceParent = spans.TraceParent(spans.Extract(context.Background(), string(plain)))
	}
	if at, err := time.Parse(time.RFC3339Nano, text(event.HeaderTime)); err == nil {
		e.Time = at.UTC()
	}
	data, err := read(e.Stream, r.Value)
	if err != nil {
		if quoted, isText := inputs.QuotedText(r); isText {
			data, err = read(e.Stream, quoted)
		}
	}
	if err != nil {
		return fmt.Errorf("%s partition %d offset %d: %w: %w", r.Topic, r.Partition, r.Offset, err, event.ErrUnreadable)
	}
	data.id = id
	e.Data = data
	return nil
}

// untrustedID returns the id of an input from any writer, whose own id is unique only for its source
// and stream.
func untrustedID(e *event.StoredEvent, id string) string {
	return event.StepID(e.Topic, `"`+escape(e.Source)+`" "`+escape(id)+`"`, e.Stream)
}

// escape is strconv.Quote without the quotes, and without its cost for ordinary ids.
func escape(text string) string {
	if !strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' || r == '"' || r == '\\' }) {
		return text
	}
	quoted := strconv.Quote(text)
	return quoted[1 : len(quoted)-1]
}
