package schemas

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// An id is unique only within one of a registry's contexts, and a record does not name its context. The
// subjects of the schemas with that id tell which of them is meant.

// maxContexts bounds the contexts that one lookup compares.
const maxContexts = 50

var errAmbiguous = errors.New("the schema registry has several contexts that may hold it; " +
	"register it under the topic's subject in one of them, or add /contexts/.NAME to --schema-registry")

// A candidate is the schema that has an id in one context.
type candidate struct {
	schemaResponse
	id       int32
	context  string // such as :.depot:
	subjects []string
	bytes    int // of the responses
}

// choose returns the schema that an id stands for in a place.
func (d *download) choose(ctx context.Context, q query) (*candidate, error) {
	if q.id == 0 {
		return d.askByGUID(ctx, q)
	}
	// Like Confluent's deserializers, this names the subject. The registry then looks for it in all
	// contexts, and prefers the default one.
	first, err := d.ask(ctx, q.id, q.subject())
	if q.topic == "" || err != nil && !errors.Is(err, errUnknown) || err == nil && slices.Contains(first.subjects, q.subject()) {
		return first, err
	}
	contexts, err := d.namedContexts(ctx)
	switch {
	case err != nil:
		return nil, err
	case first != nil && (len(contexts) == 0 || len(contexts) > maxContexts && q.bond(first.subjects) == bondPlace):
		return first, nil
	case len(contexts) > maxContexts:
		return nil, errAmbiguous
	}
	// A copy in another topic decides nothing against a record's name, so those two bonds count the same.
	rank := func(c *candidate) bond { return max(bondOpen, q.bond(c.subjects)) }
	best, isTied := first, false
	for _, name := range append([]string{""}, contexts...) {
		switch c, err := d.ask(ctx, q.id, name); {
		case errors.Is(err, errUnknown):
		case err != nil:
			return nil, err
		case best == nil || rank(c) > rank(best):
			best, isTied = c, false
		case rank(c) == rank(best) && (c.Schema != best.Schema || !slices.Equal(c.References, best.References)):
			isTied = true
		}
	}
	switch {
	case best == nil:
		return nil, errUnknown
	case isTied:
		return nil, errAmbiguous
	}
	return best, nil
}

// ask fetches a schema and its subjects. The scope is a subject, a context, or empty for the default context.
func (d *download) ask(ctx context.Context, id int32, scope string) (*candidate, error) {
	schemaPath, versionsPath := fmt.Sprint("/schemas/ids/", id), fmt.Sprintf("/schemas/ids/%d/versions?deleted=true", id)
	if scope != "" {
		schemaPath, versionsPath = schemaPath+"?subject="+url.QueryEscape(scope), versionsPath+"&subject="+url.QueryEscape(scope)
	}
	c := &candidate{id: id}
	d.bytes = 0
	if err := d.get(ctx, schemaPath, &c.schemaResponse); err != nil {
		return nil, err
	}
	var versions []reference
	if err := d.get(ctx, versionsPath, &versions); errors.Is(err, errUnavailable) {
		return nil, err // After other errors the schema has no subjects, which grants nothing.
	}
	c.context, _ = cutContext(scope)
	for _, version := range versions {
		c.subjects = append(c.subjects, version.Subject)
		if name, _ := cutContext(version.Subject); name != "" {
			c.context = name
		}
	}
	c.bytes = d.bytes
	return c, nil
}

// A contextList is a cached result of namedContexts. It never changes.
type contextList struct {
	names   []string
	expires time.Time
}

// namedContexts returns the contexts besides the default one, or none if the registry's URL selects one.
func (d *download) namedContexts(ctx context.Context) ([]string, error) {
	if strings.Contains(d.registry.config.URL, "/contexts/") {
		return nil, nil
	}
	if known := d.registry.contexts.Load(); known != nil && time.Now().Before(known.expires) {
		return known.names, nil
	}
	var names []string
	d.bytes = 0
	// Registries without contexts, and proxies, reject this path in many ways. Only a passing failure counts.
	err := d.get(ctx, "/contexts", &names)
	if d.status == 0 || d.status == http.StatusTooManyRequests || d.status >= http.StatusInternalServerError && d.status != http.StatusNotImplemented {
		return nil, err
	}
	list := &contextList{expires: time.Now().Add(refreshInterval)}
	for _, name := range names {
		if name = strings.TrimPrefix(strings.Trim(name, ":"), "."); name != "" {
			list.names = append(list.names, ":."+name+":")
		}
	}
	d.registry.contexts.Store(list)
	return list.names, nil
}
