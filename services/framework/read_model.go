package framework

import (
	"fmt"
	"slices"
	"strings"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/state"
)

// A ReadModel folds events of other topics into rows of type S, and appends nothing. Declare its
// events with Project or ProjectEach, and its lists with Index, before it runs.
//
// Once any event of a stream is erased, the rows become what they would be without that stream, and
// its later events are skipped. A projection of client.TruncatedType replaces this rule for its topic.
type ReadModel[S any] struct {
	name      string
	version   int
	rows      state.Table[S]
	sources   sources
	personal  personalTypes
	reads     []deploy.Read
	firstName string // from RenamedFrom

	acceptsParked     int64
	acceptedRetention []string

	shape       []string                 // describes each declaration that the rows depend on
	projections map[[2]string]projection // by topic and type
	indexes     []index[S]
	bases       state.Table[S] // each row as it was before its journal began

	sharesRows bool // the declarations allow that several streams change one row
	erases     bool // some topic leaves its erasures to the framework
}

// NewReadModel returns a read model. S is stored as JSON, so its fields must be exported.
func NewReadModel[S any](name string) *ReadModel[S] {
	checkName("read model", name, false)
	m := &ReadModel[S]{
		name: name, rows: state.NewTable[S]("row"), bases: state.NewLocalTable[S]("base"),
		sources: sources{}, projections: map[[2]string]projection{},
		shape: []string{stateShape[S]("read model", name)},
	}
	declare[S](&m.personal)
	return m
}

// SetStateVersion is like Entity.SetStateVersion.
func (m *ReadModel[S]) SetStateVersion(version int) { m.version = version }

// Definition implements Component.
func (m *ReadModel[S]) Definition() Definition {
	return Definition{
		Name: m.name, Folds: m.sources.topics(), Fold: m.fold, Erase: m.erase, StateVersion: m.version,
		sources: m.sources, personal: m.personal, firstName: m.firstName, declared: deploy.Description{Reads: m.reads, AcceptsParked: m.acceptsParked},
		acceptedRetention: m.acceptedRetention,
		shape:             strings.Join(slices.Sorted(slices.Values(m.shape)), "\n"), hasIndexes: len(m.indexes) > 0, sharesRows: m.sharesRows,
	}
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
