package registry

import (
	"errors"
	"net/http"

	"github.com/stela-db/stela/internal/schemas"
)

const formatProtobuf = "PROTOBUF"

var formats = []string{formatAvro, "JSON", formatProtobuf}

// These bound a schema together with all that it refers to. A node's decoder has the same limits.
const (
	maxReferences  = 100
	maxSourceBytes = 2 << 20
)

// A resolver collects the texts that a schema needs.
type resolver struct {
	state   *state
	sources []schemas.Source
	seen    map[reference]int // indexes in sources; -1 while the references of that source are collected
	bytes   int
}

// add appends a schema to the sources, after its references.
func (v *resolver) add(self reference, c *content) error {
	if v.bytes += len(c.Text); v.bytes > maxSourceBytes {
		return errorf(codeTooLarge, "the schema and its references have more than %d MiB", maxSourceBytes>>20)
	}
	source := schemas.Source{Name: self.Name, Text: c.Text, Version: int(self.Version)}
	for _, to := range c.References {
		if _, ok := v.seen[to]; !ok {
			if v.seen[to] = -1; len(v.seen) > maxReferences {
				return errorf(codeTooLarge, "the schema has more than %d references, including indirect ones", maxReferences)
			}
			target := find(v.state.versions(to.Subject), to.Version)
			if target == nil {
				return missingReference(to)
			}
			if err := v.add(to, &target.content); err != nil {
				return err
			}
			v.seen[to] = len(v.sources) - 1
		}
		if i := v.seen[to]; i >= 0 {
			source.References = append(source.References, i)
		}
	}
	v.sources = append(v.sources, source)
	return nil
}

func missingReference(to reference) error {
	return errorf(codeInvalidSchema, "reference %.200q: version %d of subject %.200q not found; register it first", to.Name, to.Version, to.Subject)
}

// parse validates a schema. The request keeps its turn until endParsing, and must not keep the result longer.
func (r *Registry) parse(q *Request, s *state, c *content) (_ schemas.Schema, err error) {
	if r.config.Parse == nil {
		return nil, errorf(http.StatusNotImplemented, "this node is embedded in a program that cannot parse schemas; use a node of the program stela")
	}
	v := resolver{state: s, seen: map[reference]int{}}
	if err := v.add(reference{Name: "schema"}, c); err != nil {
		return nil, err
	}
	if q.endTurn == nil {
		if q.endTurn, err = r.parsing.take(q); err != nil {
			return nil, err
		}
	}
	if q.Context.Err() != nil { // A transitive check may parse thousands of versions.
		return nil, errTooSlow()
	}
	parsed, err := r.config.Parse(c.format(), v.sources)
	switch {
	case errors.Is(err, schemas.ErrTooLarge):
		return nil, errorf(codeTooLarge, "%v", err)
	case err != nil:
		return nil, errorf(codeInvalidSchema, "Invalid schema: %v", err)
	}
	return parsed, nil
}

func (q *Request) endParsing() {
	if q.endTurn != nil {
		q.endTurn()
		q.endTurn = nil
	}
}

// isSchemaFault reports whether an error of parse is due to the schema, and not to this node.
func isSchemaFault(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Status == http.StatusUnprocessableEntity
}
