package framework

import (
	"fmt"
	"maps"
	"slices"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
)

// A trustedTopic is an input topic with a single writer.
type trustedTopic struct {
	writer    string
	types     []string
	reactions map[string]func(key string, data []byte) (routed, error) // by type
	foreign   func(event.StoredEvent) routed                           // nil without OnForeign
}

// Trust says that an input topic belongs to the service named writer, and keeps all its events.
// Records with another ce_source are foreign: the service counts and skips them. An event whose
// type is neither in types nor declared with On is parked, since only a release that knows the type
// can tell whether it matters. The events of a reaction have the input's ce_id as ce_causationid.
//
// Trust guards against mistakes. Only the log's ACLs stop a writer from forging a source.
func (c *Entity[S]) Trust(topic, writer string, types ...string) {
	checkName("trusted topic", topic, c.trusted[topic] != nil || topic == c.topic.Name)
	checkName("writer", writer, false)
	c.trusted[topic] = &trustedTopic{writer: writer, types: types}
}

// OnForeign declares the reaction to the foreign records of a trusted topic or of the entity's own.
// stream returns the stream to decide on, or "" to skip the record. A record's data is in Value.
// StartAt names this reaction by the type "".
func OnForeign[S any](c *Entity[S], topic string, stream func(record event.StoredEvent) string, handle func(d *Decider, s S, record event.StoredEvent) error) {
	if topic == c.topic.Name && c.trusted[topic] == nil {
		c.trusted[topic] = &trustedTopic{writer: c.name}
	}
	t := c.trusted[topic]
	if t == nil || t.foreign != nil {
		mistake("the foreign records of %s take one reaction, which comes after Trust", topic)
	}
	t.foreign = func(record event.StoredEvent) (r routed) {
		defer recoverRouting(&r.failure)
		bound := handler[S](func(d *Decider, s S) error { return handle(d, s, record) })
		r.named = named{record.Type, bound}
		r.target = stream(record)
		return r
	}
}

// addTrusted gives each trusted topic a decoder, which checks writer and type but leaves the JSON
// to route. If the entity's own topic is an input, that leaves the JSON to the fold.
func (c *Entity[S]) addTrusted(d *Definition) {
	d.sources, d.trusted = maps.Clone(c.sources), map[string]*trustedTopic{}
	for topic, declared := range c.trusted {
		t := *declared
		t.reactions = c.sources[topic]
		if topic == c.topic.Name {
			t.types = slices.Collect(maps.Keys(c.folds))
		}
		decoder := event.Decoder{Writer: t.writer, Types: map[string]func([]byte) (event.Event, error){}}
		for _, name := range slices.AppendSeq(slices.Clip(t.types), maps.Keys(t.reactions)) {
			e := event.Event(unread(name))
			decoder.Types[name] = func([]byte) (event.Event, error) { return e, nil }
		}
		d.Decoders[topic], d.trusted[topic] = decoder, &t
		delete(d.sources, topic)
		if t.reactions == nil {
			d.Inputs = append(d.Inputs, topic)
		}
	}
	slices.Sort(d.Inputs)
}

// route binds a record to its reaction, if it has one.
func (t *trustedTopic) route(e *event.StoredEvent) (err error) {
	switch read := t.reactions[e.Type]; {
	case e.Foreign && t.foreign != nil:
		e.Data = t.foreign(*e)
	case !e.Foreign && read != nil:
		if e.Data, err = read(e.Stream, e.Value); err != nil {
			return fmt.Errorf("%s partition %d offset %d: %w: %w", e.Topic, e.Partition, e.Offset, err, event.ErrUnreadable)
		}
	}
	return nil
}

// skips is like sources.skips. t may be nil.
func (t *trustedTopic) skips(r *client.Record) bool {
	eventType, _ := r.LastHeader(event.HeaderType)
	return t != nil && t.reactions != nil && t.reactions[string(eventType)] == nil
}

// ignores reports whether a record is of a known type without a reaction, as most inputs are. Such
// a record need not be decoded.
func (c *Core) ignores(r *client.Record) bool {
	t := c.definition.trusted[r.Topic]
	if t == nil || !c.lot.IsEmpty() {
		return false
	}
	eventType, _ := r.LastHeader(event.HeaderType)
	source, _ := r.LastHeader(event.HeaderSource)
	return t.reactions[string(eventType)] == nil && c.decoders[r.Topic].Types[string(eventType)] != nil && string(source) == event.Source(t.writer)
}
