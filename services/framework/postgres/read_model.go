package postgres

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/web"
)

// Config describes the database of a read model.
type Config struct {
	// URL is a connection string as for pgxpool, such as the value of DATABASE_URL. Only serving needs it.
	URL string
	// Tables is the SQL that creates the tables and indexes, without naming a schema.
	Tables string
	// Version is raised when the tables or the projections change. The new version is built from the
	// log beside the old one.
	Version int
}

// A ReadModel is a framework.Component that folds events into tables. Declare its events with Project
// before it runs.
type ReadModel struct {
	framework.Component
	external  *framework.External // the same value as Component
	name      string
	config    Config
	projected []string // the topics and types
}

// NewReadModel returns a read model. Its name is also that of the schema that other programs read.
func NewReadModel(name string, config Config) *ReadModel {
	m := &ReadModel{name: name, config: config}
	m.external = framework.NewExternal(name, m.open)
	m.Component = m.external
	return m
}

// fingerprint identifies the declarations that all instances of a version must share.
func (m *ReadModel) fingerprint() string {
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q %q", strings.Fields(m.config.Tables), slices.Sorted(slices.Values(m.projected)))))
}

// Project declares the statements for events of one type in a topic. The rules of framework.Project
// apply. project may be called more than once for an event, but its statements take effect once.
func Project[E any](m *ReadModel, topic, eventType string, project func(b *Batch, at framework.Envelope, e E)) {
	framework.ProjectExternal(m.external, topic, eventType, project)
	m.projected = append(m.projected, topic+" "+eventType)
}

// OnErase declares the statements that remove what a stream has contributed, once any of its events
// were erased. Later events of the stream are skipped. Without OnErase, an erasure is parked.
func OnErase(m *ReadModel, topic string, erase func(b *Batch, key string)) {
	framework.EraseExternal(m.external, topic, erase)
}

// Query adds the route GET /NAME/path, which responds with the JSON of the result. The path may have
// variables, as in "/{id}". tx is a read-only snapshot that includes the request's Consistency-Token,
// except for parked events. pgx.ErrNoRows becomes 404, and personal values in the result are decrypted.
// query is called again if a table was rewritten meanwhile.
func Query[R any](m *ReadModel, path string, query func(ctx context.Context, tx pgx.Tx, r *web.Request) (R, error)) {
	framework.QueryExternal(m.external, path, func(ctx context.Context, tx pgx.Tx, r *web.Request) (R, error) {
		result, err := query(ctx, tx, r)
		if errors.Is(err, pgx.ErrNoRows) {
			err = web.NewProblem(http.StatusNotFound, "%s has no such row", m.name)
		} else if hasCode(err, invalidInput...) {
			err = web.NewProblem(http.StatusBadRequest, "%v", err)
		}
		return result, err
	})
}
