package framework

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"time"

	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/framework/internal/jsonmembers"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/internal/fastjson"
)

// outboxDeclarations are an entity's calls and timers from NewCall and NewTimer.
type outboxDeclarations[S any] struct {
	names  []*outboxName // of both kinds
	calls  []outboxCall[S]
	timers []outboxTimer[S]
}

// An outboxName is one such declaration, without its types.
type outboxName struct {
	entity     any // the *Entity whose handlers may use it
	kind       deploy.Kind
	name       string
	firstNames firstNames         // the entity's, which may get a rename later
	dataType   string             // describes the type of the request or payload
	read       func([]byte) error // fails if a stored one does not fit that type
	written    []string           // of a call; see deploy.Description.Written

	handlesFailure bool // OnFailure has been declared for the call.
}

// stored returns the name in the log, such as "call:charge".
func (n *outboxName) stored() string { return n.firstNames.effect(n.kind, n.name) }

// declareOutbox adds a name whose requests or payloads have the type T.
func declareOutbox[T, S any](c *Entity[S], kind deploy.Kind, name string) (*outboxName, personal.Marking) {
	checkName(kind.Word(), name, slices.ContainsFunc(c.outbox.names, func(n *outboxName) bool { return n.kind == kind && n.name == name }))
	n := &outboxName{
		entity: c, kind: kind, name: name, firstNames: c.firstNames, dataType: describeType(reflect.TypeFor[T]()),
		read: func(data []byte) error { _, err := outbox.Read[T](data); return err },
	}
	if kind == deploy.Call {
		n.read, n.written = outbox.CheckRequest[T], jsonmembers.Of(reflect.TypeFor[T]()).Written()
	}
	c.outbox.names = append(c.outbox.names, n)
	return n, declare[T](&c.personal)
}

// addTo completes the definition of an entity.
func (o *outboxDeclarations[S]) addTo(d *Definition) {
	for i := range o.calls {
		call := &o.calls[i]
		if call.effect.GiveUpAfter > 0 && !call.handlesFailure {
			mistake("call %q has GiveUpAfter, so it needs a handler that decides what happens then: declare one with OnFailure", call.name)
		}
		d.effects = append(d.effects, call.effect)
	}
	for _, t := range o.timers {
		d.outboxTimers = append(d.outboxTimers, t.outboxName)
	}
	d.outbox = o.names
}

func (o *outboxDeclarations[S]) call(name string) *outboxCall[S] {
	if i := slices.IndexFunc(o.calls, func(c outboxCall[S]) bool { return c.name == name }); i >= 0 {
		return &o.calls[i]
	}
	return nil
}

func (o *outboxDeclarations[S]) timer(name string) *outboxTimer[S] {
	if i := slices.IndexFunc(o.timers, func(t outboxTimer[S]) bool { return t.name == name }); i >= 0 {
		return &o.timers[i]
	}
	return nil
}

// StoredEffects returns the names of NewCall and NewTimer, such as "call:charge", each with the name that it has in
// the log. It is for tests.
func (d *Definition) StoredEffects() map[string]string {
	effects := map[string]string{}
	for _, n := range d.outbox {
		effects[n.kind.Effect(n.name)] = n.stored()
	}
	return effects
}

// fits implements survey.Component.Fits.
func (d *Definition) fits(effect string, data []byte) bool {
	return slices.ContainsFunc(d.outbox, func(n *outboxName) bool { return n.stored() == effect && n.read(data) == nil })
}

// outboxDecision is the part of a Decider that starts and ends calls and timers.
type outboxDecision struct {
	entity    any    // the *Entity, or nil if it declares none
	service   string // its name in the log
	cause     string // tells the input apart from all others of the stream
	changes   outbox.Draft
	starts    map[*outboxName]int
	cancelled bool
	firing    *outbox.Entry // the timer whose handler runs, until that moves it
}

// beginOutbox prepares the decision on an input.
func (c *Entity[S]) beginOutbox(d *Decider, in *event.StoredEvent, value any) {
	origin := commandOrigin
	switch value.(type) {
	case callResponse:
		origin = "call-" + in.Type
	case dueTimer:
		origin = "timer-" + in.Type
	default:
		if in.Topic != "" {
			origin = recordOrigin(in)
		}
	}
	d.entity, d.service, d.cause = c, c.name, origin+" "+in.ID
}

func (d *Decider) fail(err error) { d.err = cmp.Or(d.err, err) }

// isUsableBy fails the decision of another entity, which would never send the call or fire the timer.
func (n *outboxName) isUsableBy(d *Decider) bool {
	if d.entity != n.entity {
		d.fail(fmt.Errorf("%s %s belongs to another entity: declare one for this entity", n.kind.Word(), n.name))
	}
	return d.entity == n.entity
}

// start adds the start of a call, or of a timer with a due time, to a decision.
func start[T any](d *Decider, n *outboxName, value T, due *time.Time) (key string) {
	data, err := encodeStored(d, value)
	if err != nil {
		d.fail(fmt.Errorf("start %s %s: %w", n.kind.Word(), n.name, err))
	}
	if err != nil || !n.isUsableBy(d) {
		return ""
	}
	return n.addStart(d, data, due)
}

func (n *outboxName) addStart(d *Decider, data json.RawMessage, due *time.Time) (key string) {
	// A stream decides once on each cause, so no other start gets this key. If a restored log has lost the
	// decision and the input comes again, the key is the same, and the other side recognizes the call.
	effect := n.stored()
	key = event.StepID(d.service, effect+" "+strconv.Itoa(n.countStart(d))+" "+d.cause, d.stream)
	d.changes = append(d.changes, outbox.Change{Op: outbox.Start, Effect: effect, Key: key, Due: due, Data: data})
	return key
}

// countStart returns how often the decision has started this name before. A start of another name changes no key.
func (n *outboxName) countStart(d *Decider) int {
	if d.starts == nil {
		d.starts = map[*outboxName]int{}
	}
	d.starts[n]++
	return d.starts[n] - 1
}

// encodeStored returns the JSON of a request or a payload, which must read back as it is written.
func encodeStored[T any](d *Decider, value T) (data json.RawMessage, err error) {
	if d.keys != nil {
		data, err = d.keys.Marshal(d.ctx, d.stream, &value)
	} else {
		data, err = fastjson.Marshal(&value)
	}
	if err != nil {
		return nil, err
	}
	var read T
	if err := fastjson.Unmarshal(data, &read); err != nil {
		return nil, fmt.Errorf("%T would not read back from its JSON: %w", value, err)
	}
	if path, lost := firstLoss(reflect.ValueOf(&value), reflect.ValueOf(&read)); lost {
		return nil, fmt.Errorf("%T%s would not read back from its JSON as written: give it a JSON name of its own, and a type that keeps the value", value, path)
	}
	return data, nil
}

func readStored[T any](name string, data []byte) (T, error) {
	value, err := outbox.Read[T](data)
	if err != nil {
		err = fmt.Errorf("%s was started with another type, and waits for a release that can read it: %w", name, err)
	}
	return value, err
}

func readEntry[T any](d *Decider, e *outbox.Entry) T {
	value, err := readStored[T](e.Effect, e.Data)
	d.fail(err)
	return value
}

// change adds a change to a decision if its key is pending, and reports whether it is.
func (n *outboxName) change(d *Decider, op outbox.Op, key string, due *time.Time) bool {
	isPending := n.isUsableBy(d) && d.changes.IsPending(d.tx, n.stored(), d.stream, key)
	if isPending {
		d.changes = append(d.changes, outbox.Change{Op: op, Effect: n.stored(), Key: key, Due: due})
	}
	return isPending
}

func (n *outboxName) cancelAll(d *Decider) {
	for _, e := range n.pending(d) {
		d.changes = append(d.changes, outbox.Change{Op: outbox.Cancel, Effect: e.Effect, Key: e.Key})
	}
}

func (n *outboxName) pending(d *Decider) []outbox.Entry {
	if !n.isUsableBy(d) {
		return nil
	}
	return d.changes.Pending(d.tx, n.stored(), d.stream)
}

// end returns the decision of a handler that ends a call or a timer. A refusal discards all of it but the end.
func (n *outboxName) end(d *Decider, key string, handle func() error) (Decision, error) {
	d.changes = outbox.Draft{{Op: outbox.End, Effect: n.stored(), Key: key}}
	decision, err := d.decision(handle())
	if decision.Aside != "" {
		decision.changes = d.changes[:1]
	}
	return decision, err
}
