package framework

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/framework/internal/external"
	"github.com/stela-db/stela/services/framework/internal/parking"
	"github.com/stela-db/stela/services/framework/internal/routing"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

// An External is a read model whose rows are in a database that its instances share. It is the
// framework's half of package postgres, which programs use instead.
type External struct {
	name     string
	open     external.Opener
	sources  sources
	personal personalTypes
	reads    []deploy.Read
	erasers  map[string]func(batch any, key string) // by topic
	queries  []externalQuery
}

type externalQuery struct {
	path string
	run  func(ctx context.Context, tx any, r *web.Request) (any, error)
}

// An externalProjection is the value of a routed event of an External.
type externalProjection func(batch any, at Envelope)

// NewExternal implements postgres.NewReadModel.
func NewExternal(name string, open external.Opener) *External {
	checkName("read model", name, false)
	return &External{name: name, open: open, sources: sources{}, erasers: map[string]func(any, string){}}
}

// ProjectExternal implements postgres.Project.
func ProjectExternal[B, E any](m *External, topic, eventType string, project func(B, Envelope, E)) {
	if eventType == client.TruncatedType {
		mistake("%s cannot project %s: declare OnErase", m.name, eventType)
	}
	declareRecord[E](&m.personal, topic, eventType)
	m.reads = append(m.reads, describeRead[E](topic, eventType))
	anyRow := func(string, E) string { return m.name } // The projection chooses its rows, so it needs no key.
	subscribe(m.sources, topic, eventType, anyRow, routing.Rule{Key: true}, func(e E, data []byte) any {
		used := false
		return externalProjection(func(batch any, at Envelope) {
			if used { // The run that was rolled back may have changed e.
				e, _ = unmarshal[E](eventType, data) // These bytes were decoded before.
			}
			used = true
			project(batch.(B), at, e)
		})
	})
}

// EraseExternal implements postgres.OnErase.
func EraseExternal[B any](m *External, topic string, erase func(B, string)) {
	if m.sources[topic] == nil || m.erasers[topic] != nil {
		mistake("%s: declare OnErase once for topic %q, after a Project of that topic", m.name, topic)
	}
	m.erasers[topic] = func(batch any, key string) { erase(batch.(B), key) }
}

// QueryExternal implements postgres.Query.
func QueryExternal[T, R any](m *External, path string, query func(context.Context, T, *web.Request) (R, error)) {
	path = strings.TrimSuffix("/"+m.name+"/"+strings.Trim(path, "/"), "/")
	if slices.ContainsFunc(m.queries, func(q externalQuery) bool { return q.path == path }) {
		mistake("query %s is declared twice", path)
	}
	declare[R](&m.personal)
	m.queries = append(m.queries, externalQuery{path, func(ctx context.Context, tx any, r *web.Request) (any, error) {
		return query(ctx, tx.(T), r)
	}})
}

// Definition implements Component. Its Fold fails, since only a Service reaches the database.
func (m *External) Definition() Definition {
	return Definition{
		Name: m.name, Folds: m.sources.topics(), sources: m.sources, personal: m.personal, external: m, declared: deploy.Description{Reads: m.reads},
		Fold: func(*state.Tx, event.StoredEvent) error {
			return fmt.Errorf("%s needs its database: run it as a service", m.name)
		},
	}
}

// State implements Component. The local state has no rows.
func (m *External) State(*state.Tx, string) (any, bool) { return nil, false }

// Topics implements Component. A read model owns no topic.
func (m *External) Topics() []client.Topic { return nil }

// Commands implements Component. A read model has no commands.
func (m *External) Commands() []string { return nil }

// NewCommand implements Component. It always fails.
func (m *External) NewCommand(name, _, _ string, _ []byte) (event.StoredEvent, error) {
	return event.StoredEvent{}, fmt.Errorf("%s is a read model and has no command %q", m.name, name)
}

// event decodes a record for the store.
func (s *externalStore) event(r *client.Record) external.Event {
	out := external.Event{Record: r}
	if r.Marker {
		return out
	}
	e, err := s.core.decode(r)
	removed, _ := e.Data.(removal)
	out.Stream, out.Counts, out.Erases = parking.QueueOf(r), e.Stream != "", removed.erased && e.Stream != ""
	out.Dropped = s.shared.Drops() > 0 && s.shared.HasDrop(s.shared.eventDrop(positionOf(r)))
	erase, at := s.definition.external.erasers[r.Topic], envelopeOf(&e)
	switch data, projected := e.Data.(routed); {
	case out.Dropped:
	case out.Erases && erase == nil:
		out.Reason = "the stream was erased, but its rows remain: declare OnErase for topic " + r.Topic
	case out.Erases:
		out.Project = func(batch any, _ int64) { erase(batch, string(r.Key)) }
	case err != nil:
		out.Reason = err.Error()
	case projected:
		project := data.value.(externalProjection)
		out.Project = func(batch any, version int64) {
			versioned := at
			versioned.Version = version
			project(batch, versioned)
		}
	}
	return out
}

func (s *externalStore) events(records []client.Record) []external.Event {
	events := make([]external.Event, len(records))
	for i := range records {
		events[i] = s.event(&records[i])
	}
	return events
}
