package framework

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/spans"
	"github.com/stela-db/stela/services/event"
)

// On declares the reaction to events of one type in another topic, from any writer. The type "" is
// that of records without a ce_type header, as plain Kafka producers write them. Other types are
// skipped. The topic's owner creates it; reactions and timers wait until it exists. A new state
// starts at the oldest retained record, and records of aborted transactions are left out.
//
// stream returns the stream to decide on, given the record's key, or "" to skip the event. If
// stream is nil, it is the key. A refusal is recorded as a rejected input. An event that is not
// JSON of type E, or whose handler fails, is parked. Trust makes these rules stricter for a topic.
func On[S, E any](c *Entity[S], topic, eventType string, stream func(key string, e E) string, handle func(d *Decider, s S, e E) error) {
	if topic == c.topic.Name {
		mistake("%s cannot react to its own topic: append both events in one decision, or use a second entity", c.name)
	}
	declareRecord[E](&c.personal, topic, eventType)
	subscribe(c.sources, topic, eventType, stream, func(e E, data []byte) any {
		return bindInput(e, func() (E, error) { return unmarshal[E](eventType, data) }, handle)
	})
}

// Unordered says that the events of an input topic may be decided on in any order. A parked event
// then delays no other, not even one with the same key.
func (c *Entity[S]) Unordered(topic string) { c.unordered = append(c.unordered, topic) }

// sources say how to decode the records of other writers, by topic and type.
type sources map[string]map[string]func(key string, data []byte) (routed, error)

func (s sources) topics() []string { return slices.Sorted(maps.Keys(s)) }

// skips reports whether a record is in one of the topics and has a type that is not declared.
func (s sources) skips(r *client.Record) bool {
	eventType, _ := r.Header(event.HeaderType)
	return s[r.Topic] != nil && s[r.Topic][string(eventType)] == nil
}

// A routed event is an event of another topic with the stream or row that it concerns, "" for none.
type routed struct {
	named
	target string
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

// subscribe adds a type to s. bind returns the function that later handles an event's data.
func subscribe[E any](s sources, topic, eventType string, target func(string, E) string, bind func(e E, data []byte) any) {
	if topic == "" {
		mistake("type %q needs the name of its topic", eventType)
	}
	if s[topic][eventType] != nil {
		mistake("type %q of topic %s is declared twice", eventType, topic)
	}
	if s[topic] == nil {
		s[topic] = map[string]func(string, []byte) (routed, error){}
	}
	s[topic][eventType] = func(key string, data []byte) (r routed, err error) {
		defer recoverRouting(&err)
		e, err := unmarshal[E]("the value", data)
		switch {
		case err != nil:
			return routed{}, err
		case target != nil:
			key = target(key, e)
		case key == "":
			return routed{}, errors.New("the record has no key: declare a function that takes the stream from the value")
		}
		return routed{named{eventType, bind(e, data)}, key}, nil
	}
}

func recoverRouting(err *error) {
	if cause := recover(); cause != nil {
		*err = fmt.Errorf("choosing the stream panicked: %v", cause)
	}
}

// decode completes e, which has the position, key and time of r. Every header is optional.
func (s sources) decode(e *event.StoredEvent, r *client.Record) error {
	text := func(name string) string {
		value, _ := r.Header(name)
		return string(value)
	}
	e.Type, e.Source, e.Value = text(event.HeaderType), text(event.HeaderSource), r.Value
	e.Data = unread(e.Type)
	read, wanted := s[r.Topic][e.Type]
	if !wanted || r.Marker {
		return nil
	}
	if id := text(event.HeaderID); id == "" {
		e.ID = event.ExternalID(r.Topic, r.Partition, r.Offset)
	} else {
		// A writer's id is unique only for its source and stream.
		e.ID = event.StepID(r.Topic, fmt.Sprintf("%q %q", e.Source, id), e.Stream)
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
		return fmt.Errorf("%s partition %d offset %d: %w: %w", r.Topic, r.Partition, r.Offset, err, event.ErrUnreadable)
	}
	e.Data = data
	return nil
}

// Input decodes a record of one of the definition's Inputs for Decide.
func (c *Core) Input(r *client.Record) (Input, error) {
	in, err := c.decode(r)
	if reason := parkReason(&in, err); reason != "" {
		return Input{}, errors.New(reason)
	}
	return Input{StoredEvent: in}, nil
}
