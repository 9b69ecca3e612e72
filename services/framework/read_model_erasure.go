package framework

import (
	"fmt"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/state"
)

// An erasure must leave the rows that a rebuild without the stream would give, and a fold cannot be
// undone. A row of one stream is simply deleted. Once a second stream changes a row, the read model
// saves the row as its base and keeps a journal of all further events, so that it can compute the
// row again without any one stream. These tables depend on how the streams interleaved.
var (
	rowOrigins   = state.NewLocalTable[rowOrigin]("origin")     // by row
	rowJournals  = state.NewLocalTable[journalEntry]("journal") // by row and number of the entry
	rowsOfStream = state.NewLocalTable[struct{}]("rows")        // by topic, key and row
)

// A rowOrigin names the first stream that changed a row. Keys are bytes, since JSON has only UTF-8.
type rowOrigin struct {
	Topic   string
	Key     []byte
	Entries uint64 // ever written to the journal; 0 while no other stream has changed the row
}

func (o *rowOrigin) is(topic, key string) bool { return o.Topic == topic && string(o.Key) == key }

// A journalEntry is an event with its Envelope.
type journalEntry struct {
	Topic, Type, Correlation        string
	Key, Source, Data               []byte
	Partition                       int32
	Offset, Version, Seconds, Nanos int64
}

func newJournalEntry(at Envelope, data []byte) journalEntry {
	return journalEntry{
		Topic: at.Topic, Type: at.Type, Correlation: at.Correlation, Key: []byte(at.Key), Source: []byte(at.Source), Data: data,
		Partition: at.Partition, Offset: at.Offset, Version: at.Version, Seconds: at.Time.Unix(), Nanos: int64(at.Time.Nanosecond()),
	}
}

func (e *journalEntry) envelope() Envelope {
	return Envelope{
		Topic: e.Topic, Type: e.Type, Correlation: e.Correlation, Key: string(e.Key), Source: string(e.Source),
		Partition: e.Partition, Offset: e.Offset, Version: e.Version, Time: time.Unix(e.Seconds, e.Nanos).UTC(),
	}
}

// leavesErasure reports whether the framework deals with a topic's erasures. A component that asks
// for the markers does so itself.
func (s sources) leavesErasure(topic string) bool { return s[topic][client.TruncatedType] == nil }

// track notes an event before it changes a row.
func (m *ReadModel[S]) track(tx *state.Tx, id string, at Envelope, data func() []byte) {
	if !m.sharesRows || !m.erases {
		return
	}
	rowOrigins.Update(tx, func(origin *rowOrigin, found bool) {
		if !found { // A release without origins may have written the row, which then has no stream.
			_, found = m.rows.Get(tx, id)
		}
		switch {
		case !found:
			origin.Topic, origin.Key = at.Topic, []byte(at.Key)
		case origin.Entries == 0 && origin.is(at.Topic, at.Key):
			return
		default:
			if origin.Entries == 0 {
				if base, exists := m.rows.Get(tx, id); exists {
					m.bases.Put(tx, base, id)
				}
			}
			rowJournals.Put(tx, newJournalEntry(at, data()), id, sortableUint(origin.Entries))
			origin.Entries++
		}
		rowsOfStream.Put(tx, struct{}{}, at.Topic, at.Key, id)
	}, id)
}

// erase implements Definition.Erase.
func (m *ReadModel[S]) erase(tx *state.Tx, topic, stream string) {
	if !m.sharesRows {
		m.change(tx, stream, (*Row[S]).Delete)
		return
	}
	for key := range rowsOfStream.Scan(tx, topic, stream) {
		rowsOfStream.Delete(tx, key...)
		m.refoldWithout(tx, key[2], topic, stream)
	}
}

func (m *ReadModel[S]) refoldWithout(tx *state.Tx, id, topic, stream string) {
	origin, _ := rowOrigins.Get(tx, id)
	if origin.is(topic, stream) {
		m.bases.Delete(tx, id)
	}
	_, remains := rowsOfStream.Get(tx, origin.Topic, string(origin.Key), id)
	base, exists := m.bases.Get(tx, id)
	m.change(tx, id, func(r *Row[S]) { r.State, r.deleted = base, !exists })
	if origin.Entries > 0 {
		for key, entry := range rowJournals.Scan(tx, id) {
			if entry.Topic == topic && string(entry.Key) == stream {
				rowJournals.Delete(tx, key...)
				continue
			}
			remains = true
			if err := m.projections[[2]string{entry.Topic, entry.Type}](tx, id, entry.envelope(), entry.Data); err != nil {
				panic(fmt.Sprintf("BUG: framework: an event was readable only once: %v", err)) // This parks the erasure.
			}
		}
	}
	if !remains { // The id may itself be data of the erased stream.
		rowOrigins.Delete(tx, id)
	}
}
