package framework

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/routing"
	"github.com/stela-db/stela/services/state"
)

// A Row is one row of a ReadModel, while a projection changes it.
type Row[S any] struct {
	ID string
	// State is stored when the projection returns. It starts as the zero value in a new row.
	State S

	exists, deleted bool
}

// Exists reports whether the row existed before this event.
func (r *Row[S]) Exists() bool { return r.exists }

// Delete removes the row, or keeps a new one from being stored. A later event can create it again.
func (r *Row[S]) Delete() { r.deleted = true }

// A projection applies the JSON of an event to one row. It never sees a second row, which is why an
// erasure can compute a row again from that row's events alone.
type projection func(tx *state.Tx, id string, at Envelope, data []byte) error

// Project declares how events of one type in a topic change a row. Topic, type and row are as
// topic, type and stream of On. Every record counts, also one that its writer sent twice. The
// topic must keep all its records, because a new state is folded from offset 0.
//
// Events of one key arrive in order. If a row gets events of several keys or topics, it must not
// depend on how they interleave, or a rebuild gives another result: count, or use an Index.
func Project[S, E any](m *ReadModel[S], topic, eventType string, row func(key string, e E) string, fold func(s *S, e E)) {
	var rows func(Envelope, E) []string
	if row != nil {
		rows = func(at Envelope, e E) []string { return []string{row(at.Key, e)} }
	}
	ProjectEach(m, topic, eventType, rows, func(r *Row[S], _ Envelope, e E) { fold(&r.State, e) })
}

// ProjectEach is Project for a projection that needs the event's Envelope, changes several rows or
// deletes one. It calls fold once for each distinct id that rows returns, except "". If rows is nil,
// the id is the record's key. Readers see the changes of all the rows or of none.
func ProjectEach[S, E any](m *ReadModel[S], topic, eventType string, rows func(at Envelope, e E) []string, fold func(row *Row[S], at Envelope, e E)) {
	declareRecord[E](&m.personal, topic, eventType)
	m.reads = append(m.reads, describeRead[E](topic, eventType))
	m.shape = append(m.shape, fmt.Sprintf("projection %s %q %t %s", topic, eventType, rows == nil, describeType(reflect.TypeFor[E]())))
	var target func(string, E) string
	if rows == nil {
		rows = func(at Envelope, _ E) []string { return []string{at.Key} }
	} else {
		target = func(key string, _ E) string { return key } // With a function, a record needs no key.
	}
	subscribe(m.sources, topic, eventType, target, routing.Rule{Key: true}, func(e E, data []byte) any {
		return func(tx *state.Tx, at Envelope) (err error) {
			for i, id := range distinctIDs(rows(at, e)) {
				if i > 0 { // The previous row may have kept or changed a part of the event.
					if e, err = unmarshal[E](eventType, data); err != nil {
						return err
					}
				}
				m.track(tx, id, at, func() []byte { return declaredPart(e, data) })
				m.change(tx, id, func(r *Row[S]) { fold(r, at, e) })
			}
			return nil
		}
	})
	m.projections[[2]string{topic, eventType}] = func(tx *state.Tx, id string, at Envelope, data []byte) error {
		e, err := unmarshal[E](eventType, data)
		if err == nil {
			m.change(tx, id, func(r *Row[S]) { fold(r, at, e) })
		}
		return err
	}
	m.sharesRows = m.sharesRows || target != nil || len(m.sources) > 1
	m.erases = slices.ContainsFunc(m.sources.topics(), m.sources.leavesErasure)
}

func distinctIDs(ids []string) []string {
	if len(ids) > 1 {
		ids = slices.Compact(slices.Sorted(slices.Values(ids)))
	}
	if len(ids) > 0 && ids[0] == "" {
		return ids[1:]
	}
	return ids
}

// declaredPart returns an event's JSON without the fields that E lacks, which may be large or
// personal. It returns all of data for a type that cannot read what it writes.
func declaredPart[E any](e E, data []byte) []byte {
	if part, err := json.Marshal(&e); err == nil {
		if again, err := unmarshal[E]("", part); err == nil && reflect.DeepEqual(e, again) {
			return part
		}
	}
	return data
}

func (m *ReadModel[S]) fold(tx *state.Tx, e event.StoredEvent) error {
	if r, wanted := e.Data.(routed); wanted {
		return r.value.(func(*state.Tx, Envelope) error)(tx, envelopeOf(&e))
	}
	return nil
}

// change is the only writer of rows, so that the indexes always agree with them.
func (m *ReadModel[S]) change(tx *state.Tx, id string, apply func(*Row[S])) {
	row := Row[S]{ID: id}
	m.rows.Update(tx, func(s *S, found bool) {
		row.State, row.exists = *s, found
		apply(&row)
		*s = row.State
	}, id)
	if row.deleted {
		m.rows.Delete(tx, id)
	}
	for _, index := range m.indexes {
		index.update(tx, id, &row)
	}
}
