package framework

import (
	"cmp"
	"encoding/json"
	"maps"
	"reflect"
	"slices"

	"github.com/stela-db/stela/services/framework/internal/deploy"
)

func describeEvent[E any]() deploy.Event {
	_, custom := any(new(E)).(json.Unmarshaler)
	return deploy.Event{Members: jsonFields(reflect.TypeFor[E]()), Custom: custom}
}

func describeRead[E any](topic, eventType string) deploy.Read {
	return deploy.Read{Topic: topic, Type: eventType, Event: describeEvent[E]()}
}

// describe returns the description of the release, without its siblings and the starts of its reactions.
func (d *Definition) describe() deploy.Description {
	release := d.declared
	release.Name, release.Topic, release.Version, release.Rows = d.StoredName(), d.Topic, d.StateVersion, d.shape
	if d.Name != release.Name {
		release.Renamed = d.Name
	}
	release.Reads = slices.SortedFunc(slices.Values(release.Reads), func(a, b deploy.Read) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Type, b.Type))
	})
	for i := range release.Reads {
		r := &release.Reads[i]
		if trusted := d.trusted[r.Topic]; trusted != nil {
			r.Writer = trusted.writer
		}
	}
	return release
}

// describe returns the value of Definition.declared. It panics on a rename or a retirement that
// contradicts the other declarations.
func (c *Entity[S]) describe() deploy.Description {
	unused := maps.Clone(c.firstNames)
	var started map[string]string
	written := map[string][]string{}
	for _, n := range c.outbox.names {
		if started[n.stored()] != "" {
			mistake("the name of %s %q still belongs to a renamed one: choose another name", n.kind.Word(), n.name)
		}
		if started == nil {
			started = map[string]string{}
		}
		started[n.stored()], written[n.stored()] = cmp.Or(n.dataType, "{}"), n.written
		delete(unused, deploy.Item{Kind: n.kind, Name: n.name})
	}
	for item := range unused {
		mistake("Rename%s takes the first name and then the current one, but %q is not declared", item.Kind, item.Name)
	}
	for _, item := range c.retired {
		if c.events[item.Event].Members.Has(item.Name) {
			mistake("%q is still declared: remove it, or remove Retire%s", item.Name, item.Kind)
		}
	}
	return deploy.Description{Events: c.events, Reads: c.reads, Retired: c.retired, Outbox: started, Written: written, AcceptsParked: c.acceptsParked}
}
