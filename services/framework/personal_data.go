package framework

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/inputs"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/state"
)

var errNoKeys = errors.New("the service has no keys: no declared type has a personal.Value, or its Core lacks Definition.WithKeys")

// personalTypes is what the declarations of a component say about personal data.
type personalTypes struct {
	used bool
	// encrypted reports whether data certainly has no plaintext in a personal field, by topic and
	// event type. It has no entry for a type without such fields.
	encrypted map[[2]string]func(data []byte) bool
}

// declare checks that T can be stored and is marked correctly, and returns its marking.
func declare[T any](types *personalTypes) personal.Marking {
	marking, err := personal.Inspect(reflect.TypeFor[T]())
	if err != nil {
		mistake("%v", err)
	}
	checkFields(reflect.TypeFor[T](), map[reflect.Type]bool{})
	types.used = types.used || marking.Personal
	return marking
}

// declareRecord is declare for the type of a topic's records.
func declareRecord[E any](types *personalTypes, topic, eventType string) personal.Marking {
	marking := declare[E](types)
	if !marking.Personal {
		return marking
	}
	if types.encrypted == nil {
		types.encrypted = map[[2]string]func([]byte) bool{}
	}
	types.encrypted[[2]string{topic, eventType}] = func(data []byte) bool {
		e, err := unmarshal[E](eventType, data)
		if err == nil {
			_, err = json.Marshal(e)
		}
		return err == nil
	}
	return marking
}

// exposes reports whether a record's value may have personal data in plaintext. Such a value must
// not be copied into the database or hashed into a cause.
func (p *personalTypes) exposes(r *client.Record) bool {
	if !p.used {
		return false
	}
	eventType, _ := r.LastHeader(event.HeaderType)
	encrypted := p.encrypted[[2]string{r.Topic, string(eventType)}]
	return encrypted != nil && !encrypted(r.Value)
}

// newParked returns the parked form of a record, without a value that exposes personal data.
// Nothing says which fields of an undeclared type are personal, so its value is left out too.
func (c *Core) newParked(r *client.Record, version int64, reason string) state.Parked {
	p := state.NewParked(r, version, reason)
	d := &c.definition
	if p.Withheld = d.personal.exposes(r) || d.personal.used && (d.sources.skips(r) || d.trusted[r.Topic].skips(r)) && !outbox.IsRecord(r); p.Withheld {
		p.Value = nil
	}
	return p
}

// withheldReason says why an event that was parked without its value is not replayed.
const withheldReason = "its value is not kept, since it may have personal data in plaintext; drop it, or correct its Go type and delete the service's directory"

// parkedRecord returns the record of a parked input, from the log if its value was withheld.
// An earlier release has ignored erasures, so its copies count only if the log has lost the record.
func (v *topicView) parkedRecord(ctx context.Context, p *state.Parked) (client.Record, error) {
	r := p.Record()
	if !p.Withheld && p.TopicID != "" || v.definition.sources.skips(&r) && !inputs.IsStructured(&r) {
		return r, nil
	}
	from, to, found := client.Offsets{}, client.Offsets{}, false
	from.Set(p.Topic, p.Partition, p.Offset)
	to.Set(p.Topic, p.Partition, p.Offset+1)
	err := v.client.Replay(ctx, client.ReplayRequest{From: from, To: to, Visit: func(stored client.Record) error {
		r, found = stored, stored.Time.Equal(p.Time) // A recreated topic has another record there.
		return nil
	}})
	if found && p.TopicID == "" { // With it, the watermarks tell whether another instance has decided on its own copy.
		p.TopicID = v.id(p.Topic)
	}
	if !found && !p.Withheld {
		return p.Record(), nil
	}
	if err == nil && !found {
		err = client.ErrOutOfRange
	}
	if err != nil {
		return r, fmt.Errorf("its value is not kept, and cannot be read again: %w", err)
	}
	return r, nil
}

// WithKeys returns the definition with the keys for the personal fields of its Entity or ReadModel.
// Without it, a Service uses the keys in personal.DefaultTopic. A Core waits for the keys when a
// decision needs them.
func (d *Definition) WithKeys(keys *personal.Keys) Definition {
	bound := *d
	if !d.personal.used {
		return bound
	}
	bound.keys, bound.effects = keys, slices.Clone(d.effects)
	for i := range bound.effects {
		if effect := &bound.effects[i]; effect.withKeys != nil {
			effect.Call = effect.withKeys(keys)
		}
	}
	return bound
}

// Keys returns the keys with which further routes can decrypt the state, or nil if the service has
// no personal fields.
func (s *Service) Keys() *personal.Keys { return s.definition.keys }

// decrypt opens the personal values in what pointer points to.
func decrypt(ctx context.Context, keys *personal.Keys, pointer any) error {
	if keys == nil {
		return errNoKeys
	}
	return keys.Open(ctx, pointer)
}
