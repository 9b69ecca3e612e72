package outbox

import (
	"encoding/json"
	"fmt"
	"iter"
	"time"
	"unicode/utf8"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/state"
)

// After a rollback, version 0.6 has to find the stream of every row of a divided entity. The tables therefore
// have names that it knows, with the stream where it expects it. No declared name starts with a dot or has a
// colon, so these rows cannot be taken for those of Rows or of conditions.
var (
	entries = state.NewTable[Entry]("rows..outbox").Plain() // by stream and key
	queues  = state.NewTable[Queue]("call").Plain()         // by effect and stream
	alarms  = state.NewTable[Alarm]("timer").Plain()        // by effect, due time, number and stream
)

// An Entry is a pending call or timer.
type Entry struct {
	Effect string          `json:"effect"`
	Key    string          `json:"key"`
	Data   json.RawMessage `json:"data"`
	Due    *time.Time      `json:"due,omitempty"`   // nil for a call
	Alias  string          `json:"alias,omitempty"` // see Change
	// These two are those of the decision that has started it.
	Correlation string `json:"correlation,omitempty"`
	TraceParent string `json:"traceParent,omitempty"`

	// Number ascends within the queue. Previous and Next are the keys of its neighbours there, or "".
	Number   int64  `json:"number,omitempty"`
	Previous string `json:"previous,omitempty"`
	Next     string `json:"next,omitempty"`
}

// A Queue has the entries of one effect and stream in the order of their starts. It exists only while it has
// some. The entries are linked, so that a change costs the same in a long queue and needs no scan.
type Queue struct {
	First   string `json:"first"`
	Last    string `json:"last"`
	Length  int    `json:"length"`
	Started int64  `json:"started"` // the number of the next entry
	// HasAliases says that some entry has had an Alias.
	HasAliases bool `json:"hasAliases,omitempty"`
}

// An Alarm is a timer in the index by due time.
type Alarm struct {
	Key         string    `json:"key"`
	Due         time.Time `json:"due"`
	Correlation string    `json:"correlation,omitempty"`
	TraceParent string    `json:"traceParent,omitempty"`
}

// Fold applies the changes in a record's value.
func Fold(tx *state.Tx, record *event.StoredEvent) error {
	changes, err := Decode(record.Value)
	Apply(tx, record, changes)
	return err
}

// Apply is Fold for changes that are decoded.
func Apply(tx *state.Tx, record *event.StoredEvent, changes []Change) {
	for _, c := range changes {
		if c.Op == Acted {
			continue
		}
		e, isPending := entries.Get(tx, record.Stream, c.Key)
		switch applyToProgress(tx, record, &c, &e, isPending); {
		case c.Op == Start && !isPending:
			add(tx, record.Stream, &Entry{
				Effect: c.Effect, Key: c.Key, Data: c.Data, Due: c.Due, Alias: c.Alias, Correlation: asStored(record.Correlation), TraceParent: asStored(record.TraceParent),
			})
		case c.Op == Start || c.Op == Noted || !isPending:
		case c.Op == Move:
			wasIndexed := e.isIndexed(tx, record.Stream)
			e.deleteAlarm(tx, record.Stream)
			e.Due = c.Due
			if e.put(tx, record.Stream); wasIndexed {
				e.index(tx, record.Stream)
			}
		default:
			remove(tx, record.Stream, &e)
		}
	}
}

// asStored returns a header's text as it reads back from JSON.
func asStored(text string) string {
	if utf8.ValidString(text) {
		return text
	}
	return string([]rune(text))
}

func add(tx *state.Tx, stream string, e *Entry) {
	q, found := queues.Get(tx, e.Effect, stream)
	if found {
		entries.Update(tx, func(last *Entry, _ bool) { last.Next = e.Key }, stream, q.Last)
	} else {
		q.First = e.Key
	}
	e.Previous, e.Number = q.Last, q.Started
	e.put(tx, stream)
	e.index(tx, stream)
	q.Last, q.Length, q.Started, q.HasAliases = e.Key, q.Length+1, q.Started+1, q.HasAliases || e.Alias != ""
	queues.Put(tx, q, e.Effect, stream)
}

func remove(tx *state.Tx, stream string, e *Entry) {
	entries.Delete(tx, stream, e.Key)
	e.deleteAlarm(tx, stream)
	if e.Previous == "" && e.Next == "" {
		queues.Delete(tx, e.Effect, stream)
		return
	}
	q, _ := queues.Get(tx, e.Effect, stream)
	if e.Previous == "" {
		q.First = e.Next
	} else {
		entries.Update(tx, func(previous *Entry, _ bool) { previous.Next = e.Next }, stream, e.Previous)
	}
	if e.Next == "" {
		q.Last = e.Previous
	} else {
		entries.Update(tx, func(next *Entry, _ bool) { next.Previous = e.Previous }, stream, e.Next)
	}
	q.Length--
	queues.Put(tx, q, e.Effect, stream)
}

func (e *Entry) put(tx *state.Tx, stream string) {
	if entries.Put(tx, *e, stream, e.Key); e.Due != nil {
		alarms.Put(tx, Alarm{e.Key, *e.Due, e.Correlation, e.TraceParent}, e.alarmKey(stream)...)
	}
}

func (e *Entry) deleteAlarm(tx *state.Tx, stream string) {
	if e.Due != nil {
		if alarms.Delete(tx, e.alarmKey(stream)...); e.Number >= shortQueue {
			dueKeys.Delete(tx, e.dueKey(stream)...)
		}
	}
}

// alarmKey sorts a stream's timers with the same due time by their starts.
func (e *Entry) alarmKey(stream string) []string {
	return []string{e.Effect, e.Due.UTC().Format("2006-01-02T15:04:05.000000000Z"), fmt.Sprintf("%08x", e.Number), stream}
}

// Erase removes all that is pending in a stream.
func Erase(tx *state.Tx, stream string) {
	for e := range OfStream(tx, stream) {
		entries.Delete(tx, stream, e.Key)
		progress.Delete(tx, stream, progressPart, e.Key)
		queues.Delete(tx, e.Effect, stream)
		e.deleteAlarm(tx, stream)
	}
}

// Get returns the entry with a key, and whether it is pending.
func Get(tx *state.Tx, stream, key string) (Entry, bool) { return entries.Get(tx, stream, key) }

// QueueOf returns a stream's queue, and whether it has entries.
func QueueOf(tx *state.Tx, effect, stream string) (Queue, bool) {
	return queues.Get(tx, effect, stream)
}

// Queued yields the entries of a stream's queue.
func Queued(tx *state.Tx, effect, stream string) iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		q, _ := queues.Get(tx, effect, stream)
		for key := q.First; key != ""; {
			e, found := entries.Get(tx, stream, key)
			if !found || !yield(e) {
				return
			}
			key = e.Next
		}
	}
}

// OfStream yields a stream's entries of all effects. It needs a scan.
func OfStream(tx *state.Tx, stream string) iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		for _, e := range entries.Scan(tx, stream) {
			if !yield(e) {
				return
			}
		}
	}
}

// Queues yields an effect's queues with their streams, in the order of the streams that come after one.
func Queues(tx *state.Tx, effect, after string) iter.Seq2[string, Queue] {
	return byStream(queues.ScanAfter(tx, []string{effect}, []string{after}))
}

// Alarms yields an effect's timers with their streams, earliest first.
func Alarms(tx *state.Tx, effect string) iter.Seq2[string, Alarm] {
	return byStream(alarms.Scan(tx, effect))
}

// AlarmsAfter is Alarms for the timers that come after one of a stream, which need not be pending.
func AlarmsAfter(tx *state.Tx, e *Entry, stream string) iter.Seq2[string, Alarm] {
	key := e.alarmKey(stream)
	return byStream(alarms.ScanAfter(tx, key[:1], key[1:]))
}

func byStream[V any](rows iter.Seq2[[]string, V]) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		for key, row := range rows {
			if !yield(key[len(key)-1], row) {
				return
			}
		}
	}
}

// DeleteCondition deletes the rows that a version up to 0.7 has derived from a condition. They may hold requests,
// which no erasure would remove.
func DeleteCondition(tx *state.Tx, name string) {
	queues.DeleteAll(tx, name)
	alarms.DeleteAll(tx, name)
}

// IsIndex reports whether a table is one of this package whose keys end with the stream.
func IsIndex(table string) bool { return table == queues.Name() || table == alarms.Name() }
