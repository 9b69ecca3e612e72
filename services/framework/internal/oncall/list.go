package oncall

import (
	"iter"
	"slices"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/state"
)

// A Name is the declaration of a call or a timer.
type Name struct {
	Kind     Kind
	Declared string
	Effect   string // in the log
	// IsUndeclared says that only another release has the name.
	IsUndeclared   bool
	HandlesFailure bool
	// HasFired reports whether a stream has decided on a timer of this name. It is nil for a call, or if undeclared.
	HasFired func(tx *state.Tx, stream, key string) bool
}

// A Source has the rows of some streams.
type Source struct {
	Tx *state.Tx
	// Has reports whether a stream is one of them. It is nil if the source has all.
	Has func(stream string) bool
}

func (s Source) has(stream string) bool { return s.Has == nil || s.Has(stream) }

// A query is a filter that has been checked, with a limit above 0.
type query struct {
	Filter

	names []Name // those that the filter selects
	after cursor
	now   time.Time
}

// page reads one row more than the limit from each source and name, unless the filter has to skip some.
func (q *query) page(sources []Source) Page {
	items := []Item{}
	for _, source := range sources {
		for _, name := range q.names {
			count := 0
			for it := range q.scan(source.Tx, name) {
				if it.place.compare(&q.after.place) <= 0 || !q.matches(&it) || !source.has(it.Stream) || q.isNew(&it) {
					continue
				}
				if items, count = append(items, it), count+1; count > q.Limit {
					break
				}
			}
		}
	}
	sortItems(items)
	if len(items) <= q.Limit {
		return Page{Items: items}
	}
	next := cursor{items[q.Limit-1].place, q.after.Began}
	return Page{Items: items[:q.Limit], Next: next.String()}
}

// isNew reports whether an item was started, or moved by an operator, after the query's action began. A later
// page would otherwise have the successors of the earlier items, and the timers that the action has postponed.
func (q *query) isNew(it *Item) bool {
	began := q.after.Began
	return len(began) > 0 && it.offset >= began[client.PartitionOf(it.Stream, int32(len(began)))]
}

// successors returns the timers that may have had the query's key before they moved themselves. An action skips them,
// because the operator has chosen the timer for a period that is over.
func (q *query) successors(sources []Source) Page {
	items := []Item{}
	for _, source := range sources {
		for _, name := range q.names {
			if name.HasFired == nil {
				continue
			}
			for it := range q.scan(source.Tx, name) {
				hasMoved := it.Alias != "" && it.Alias != q.Key
				if hasMoved && source.has(it.Stream) && name.HasFired(source.Tx, it.Stream, q.Key) {
					it.Skipped = "that key has fired; this timer has moved itself, and has the new key " + it.Key
					items = append(items, it)
				}
			}
		}
	}
	return Page{Items: items[:min(len(items), q.Limit)]}
}

func sortItems(items []Item) {
	slices.SortFunc(items, func(a, b Item) int { return a.place.compare(&b.place) })
}

// scan yields a name's items in the order of the list. It begins at the query's place or shortly before it.
func (q *query) scan(tx *state.Tx, name Name) iter.Seq[Item] {
	if e, found := outbox.Get(tx, q.Stream, q.Key); found && e.Effect == name.Effect {
		return slices.Values([]Item{name.item(tx, q.Stream, &e, q.now)})
	}
	switch {
	case name.Kind == Calls:
		return func(yield func(Item) bool) { q.scanCalls(tx, name, yield) }
	case q.Stream == "":
		return func(yield func(Item) bool) { q.scanTimers(tx, name, yield) }
	}
	var items []Item
	for e := range outbox.Queued(tx, name.Effect, q.Stream) {
		items = append(items, name.item(tx, q.Stream, &e, q.now))
	}
	sortItems(items)
	return slices.Values(items)
}

func (q *query) scanTimers(tx *state.Tx, name Name, yield func(Item) bool) {
	from, stream := outbox.Entry{Effect: name.Effect, Due: &q.after.Due}, ""
	switch {
	case name.Effect == q.after.Effect:
		from.Number, stream = q.after.Number, q.after.Stream
	case name.Effect < q.after.Effect:
		from.Due = new(q.after.Due.Add(time.Nanosecond))
	}
	onlyDue := q.State != "" && q.State != pending && q.State != scheduled
	for stream, alarm := range outbox.AlarmsAfter(tx, &from, stream) {
		e, found := outbox.Get(tx, stream, alarm.Key)
		if !found || onlyDue && alarm.Due.After(q.now) || !yield(name.item(tx, stream, &e, q.now)) {
			return
		}
	}
}

func (q *query) scanCalls(tx *state.Tx, name Name, yield func(Item) bool) {
	after := q.after
	if name.Effect < after.Effect {
		return
	} else if name.Effect > after.Effect {
		after = cursor{}
	}
	queue := func(stream, key string) bool {
		for e, found := outbox.Get(tx, stream, key); found; e, found = outbox.Get(tx, stream, e.Next) {
			if !yield(name.item(tx, stream, &e, q.now)) {
				return false
			}
		}
		return true
	}
	if first := q.Stream; !after.IsLate {
		if first == "" {
			first = after.Stream
		}
		head, _ := outbox.QueueOf(tx, name.Effect, first)
		if _, found := outbox.Get(tx, first, after.Key); found {
			head.First = after.Key
		}
		if !queue(first, head.First) {
			return
		}
	}
	if q.Stream == "" && !after.IsLate {
		queues := outbox.NotedQueues // All other states are those of notes, which few calls have.
		if q.State == "" || q.State == pending || q.State == started {
			queues = outbox.Queues
		}
		for stream, head := range queues(tx, name.Effect, after.Stream) {
			if !queue(stream, head.First) {
				return
			}
		}
	}
	q.scanLate(tx, name, yield)
}

// scanLate yields the responses to cancelled calls whose handler fails. They are rare, so it reads all of them.
func (q *query) scanLate(tx *state.Tx, name Name, yield func(Item) bool) {
	var items []Item
	for stream := range outbox.LateStreams(tx, name.Effect) {
		for _, note := range outbox.Late(tx, name.Effect, stream) {
			if q.Stream == "" || q.Stream == stream {
				items = append(items, name.lateItem(stream, &note))
			}
		}
	}
	sortItems(items)
	slices.Values(items)(yield)
}

// What an item may wait for, as far as the rows of the outbox tell.
const (
	earlierCall    = "an earlier call of its stream"
	failureHandler = "a release with OnFailure"
	declaration    = "a release that declares it"
	parkedInput    = "a parked input"
)

func (n Name) item(tx *state.Tx, stream string, e *outbox.Entry, now time.Time) Item {
	progress := outbox.ProgressOf(tx, stream, e.Key)
	it := Item{
		Name: n.Declared, Stream: stream, Key: e.Key, Alias: e.Alias, State: started, Started: progress.Started,
		place: place{Effect: n.Effect, Stream: stream, Number: e.Number, Key: e.Key}, correlation: e.Correlation,
		offset: progress.Offset,
	}
	if progress.InputTime != nil {
		it.InputTime = *progress.InputTime
	}
	if e.Due != nil {
		if it.Due, it.place.Due, it.State = *e.Due, *e.Due, overdue; e.Due.After(now) {
			it.State = scheduled
		}
	}
	if progress.Note != nil {
		it.addNote(progress.Note)
	}
	switch {
	case n.IsUndeclared:
		it.WaitsFor = declaration
	case it.State == string(outbox.Waiting):
		it.WaitsFor = parkedInput
	case it.State == string(outbox.GivenUp) && !n.HandlesFailure:
		it.WaitsFor = failureHandler
	case e.Due == nil && n.isBehind(tx, stream, e):
		it.WaitsFor = earlierCall
	}
	return it
}

// isBehind reports whether a call has a predecessor that holds it up, by the rule of calls.Next.
func (n Name) isBehind(tx *state.Tx, stream string, e *outbox.Entry) bool {
	if e.Previous == "" || n.HandlesFailure {
		return e.Previous != ""
	}
	// Calls that were given up are skipped, so a long run of them costs one visit for the call after it.
	for key := e.Previous; key != ""; {
		if note := outbox.ProgressOf(tx, stream, key).Note; note == nil || note.State != outbox.GivenUp {
			return true
		}
		previous, _ := outbox.Get(tx, stream, key)
		key = previous.Previous
	}
	return false
}

func (n Name) lateItem(stream string, note *outbox.Note) Item {
	it := Item{Name: n.Declared, Stream: stream, Key: note.Key, place: place{Effect: n.Effect, IsLate: true, Stream: stream, Key: note.Key}}
	it.addNote(note)
	return it
}

func (it *Item) addNote(note *outbox.Note) {
	it.State, it.FailingSince, it.Attempts = string(note.State), note.Since, note.Attempts
	if it.Error, it.HandlerError = note.Error, note.HandlerError; it.Due.IsZero() {
		it.AttemptsAsOf = note.At
	}
}
