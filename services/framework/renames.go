package framework

import (
	"cmp"
	"reflect"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/deploy"
)

// RenamedFrom says that the entity was first deployed under another name. Its routes, logs and metrics
// get the new name. Its topics, its group, its directory, the source of its events and the keys of its
// calls keep the first one, so readers and permissions need no change. It must come before On, Trust
// and Event, and stay for good.
func (c *Entity[S]) RenamedFrom(first string) {
	checkName("entity", first, first == c.name)
	if c.renamed != "" || len(c.folds)+len(c.sources)+len(c.trusted) > 0 {
		mistake("RenamedFrom comes once, directly after NewEntity, with the name that the entity had first")
	}
	if !c.hasOwnTopic {
		c.topic.Name = first
	}
	c.shape[0] = stateShape[S]("entity", first)
	c.name, c.renamed = first, c.name
}

// RenamedFrom is like Entity.RenamedFrom. Without it, a renamed read model is a new one, which folds
// its topics from the start and needs the permissions for another checkpoint topic.
func (m *ReadModel[S]) RenamedFrom(first string) {
	checkName("read model", first, first == m.name || m.firstName != "")
	m.firstName, m.shape[0] = first, stateShape[S]("read model", first)
}

// StoredName returns the service's name in the log and on disk. It differs from Name after RenamedFrom.
func (d *Definition) StoredName() string { return cmp.Or(d.firstName, d.Name) }

// UnrelatedTo says that the entity neither continues another component nor takes over its calls, or that
// a component which reads a retired member no longer runs.
func (c *Entity[S]) UnrelatedTo(entity string) {
	c.retired = append(c.retired, deploy.Item{Kind: deploy.Entity, Name: entity})
}

// firstNames has the name under which each renamed call and timer was first deployed.
type firstNames map[deploy.Item]string

// of returns the name that keys and causes derive from.
func (f firstNames) of(kind deploy.Kind, name string) string {
	return cmp.Or(f[deploy.Item{Kind: kind, Name: name}], name)
}

// effect returns the name of a call or a timer in the log.
func (f firstNames) effect(kind deploy.Kind, name string) string {
	return kind.Effect(f.of(kind, name))
}

func (f firstNames) add(kind deploy.Kind, first, name string) {
	checkName("renamed "+string(kind), first, f.of(kind, name) != name)
	f[deploy.Item{Kind: kind, Name: name}] = first
}

// RenameCall says that a call was first deployed under another name. Its idempotency keys keep
// deriving from that name, so the line must stay for good.
func (c *Entity[S]) RenameCall(first, name string) { c.firstNames.add(deploy.Call, first, name) }

// RenameTimer is RenameCall for a timer. One that has fired does not fire again.
func (c *Entity[S]) RenameTimer(first, name string) { c.firstNames.add(deploy.Timer, first, name) }

// RetireCall says that a call was removed and not renamed. Its pending calls are never sent, unless a later release
// declares it again. A release needs it to remove a NewCall that is pending.
//
// It also retires a call that a version up to 0.7 has derived from a condition. A NewCall may then take the name.
func (c *Entity[S]) RetireCall(name string) {
	c.retired = append(c.retired, deploy.Item{Kind: deploy.Call, Name: name})
}

// RetireTimer is RetireCall for a timer.
func (c *Entity[S]) RetireTimer(name string) {
	c.retired = append(c.retired, deploy.Item{Kind: deploy.Timer, Name: name})
}

// RetireMember says that the stored values of an event's member are of no more use. A nested member
// has a path such as "lines[].sku". To rename a field instead, keep its JSON name with a tag.
func (c *Entity[S]) RetireMember(eventType, member string) {
	c.retired = append(c.retired, deploy.Item{Kind: deploy.Member, Name: member, Event: eventType})
}

// RetireEvent says that the stored events of a type no longer change the state.
func (c *Entity[S]) RetireEvent(name string) {
	c.addEvent(name, deploy.Event{Custom: true}, func(Folder, *S, any) {}, func([]byte) (event.Event, error) { return named{name: name}, nil })
}

// RenameEvent folds the stored events of an old type as those of a type that Event has declared
// before. New events get the new name, so each On and Project of the old type needs one for both.
func (c *Entity[S]) RenameEvent(old, name string) {
	described, known := c.events[name]
	if !known {
		mistake("RenameEvent takes the old name and then the new one, and comes after the Event for %q", name)
	}
	described.Becomes = name
	c.addEvent(old, described, c.folds[name], c.decoders[name])
	if isEncrypted := c.personal.encrypted[[2]string{c.topic.Name, name}]; isEncrypted != nil {
		c.personal.encrypted[[2]string{c.topic.Name, old}] = isEncrypted
	}
}

// Upcast is Entity.RenameEvent for an event whose members change their types or meanings. It converts
// the stored events of an old type to a Go type that Event or Upcast has declared before. Like a
// fold, convert must be pure.
func Upcast[S, Old, New any](c *Entity[S], old string, convert func(e Old) New) {
	name, known := c.names[reflect.TypeFor[New]()]
	if !known {
		mistake("Upcast of %q comes after the Event for %s", old, reflect.TypeFor[New]())
	}
	fold := c.folds[name]
	EventWithRows(c, old, func(f Folder, s *S, e Old) { fold(f, s, convert(e)) })
	described := c.events[old]
	described.Becomes = name
	c.events[old] = described
}
