package framework

import (
	"fmt"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/state"
)

// A ReadModel folds events of other topics into rows of type S, and appends nothing. Declare its
// events with Project before it runs.
type ReadModel[S any] struct {
	name     string
	version  int
	rows     state.Table[S]
	sources  sources
	personal personalTypes
}

// NewReadModel returns a read model. S is stored as JSON, so its fields must be exported.
func NewReadModel[S any](name string) *ReadModel[S] {
	checkName("read model", name, false)
	m := &ReadModel[S]{name: name, rows: state.NewTable[S]("row"), sources: sources{}}
	declare[S](&m.personal)
	return m
}

// Project declares how events of one type in a topic change a row. Topic, type and row are as
// topic, type and stream of On. Every record counts, also one that its writer sent twice. The
// topic must keep all its records, because a new state is folded from offset 0.
//
// Events of one key arrive in order. If a row gets events of several keys or topics, it must not
// depend on how they interleave, or a rebuild gives another result: count, or keep lists sorted.
func Project[S, E any](m *ReadModel[S], topic, eventType string, row func(key string, e E) string, fold func(s *S, e E)) {
	declareRecord[E](&m.personal, topic, eventType)
	subscribe(m.sources, topic, eventType, row, func(e E, _ []byte) any {
		return func(s *S, _ bool) { fold(s, e) }
	})
}

// SetStateVersion is like Entity.SetStateVersion.
func (m *ReadModel[S]) SetStateVersion(version int) { m.version = version }

// Definition implements Component.
func (m *ReadModel[S]) Definition() Definition {
	return Definition{Name: m.name, Folds: m.sources.topics(), Fold: m.fold, StateVersion: m.version, sources: m.sources, personal: m.personal}
}

func (m *ReadModel[S]) fold(tx *state.Tx, e event.StoredEvent) error {
	if r, _ := e.Data.(routed); r.target != "" {
		m.rows.Update(tx, r.value.(func(*S, bool)), r.target)
	}
	return nil
}

// Get returns a row, and whether it exists.
func (m *ReadModel[S]) Get(tx *state.Tx, key string) (S, bool) { return m.rows.Get(tx, key) }

// State implements Component.
func (m *ReadModel[S]) State(tx *state.Tx, key string) (any, bool) { return m.Get(tx, key) }

// Topics implements Component. A read model owns no topic.
func (m *ReadModel[S]) Topics() []client.Topic { return nil }

// Commands implements Component. A read model has no commands.
func (m *ReadModel[S]) Commands() []string { return nil }

// NewCommand implements Component. It always fails.
func (m *ReadModel[S]) NewCommand(name, _, _ string, _ []byte) (event.StoredEvent, error) {
	return event.StoredEvent{}, fmt.Errorf("%s is a read model and has no command %q", m.name, name)
}
