package parking

import (
	"sync"
	"sync/atomic"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/progress"
	"github.com/stela-db/stela/services/state"
)

// pageSize bounds the parked records that one transaction handles.
const pageSize = 100

// A Config says whose records a Lot keeps.
type Config struct {
	Service  string // the name in errors
	Topic    string // the service's own, or "" for a read model
	Database *state.Database
	Ledger   *progress.Ledger
	// Fold is held by everything that writes rows or parked events.
	Fold sync.Locker
	// FoldsAnInput says that a record may be parked both as an event and as an input.
	FoldsAnInput bool
	// HasReaction reports whether the release reacts to a record. No other record needs a hole.
	HasReaction func(*client.Record) bool
}

// A Lot has the parked records of one database. It is safe for concurrent use. Without Open, it only counts the
// events that its caller parks and drops.
type Lot struct {
	config Config

	events  atomic.Int64 // written while holding config.Fold
	dropped atomic.Bool  // some events were dropped

	inputsMu sync.Mutex   // guards writes of the parked inputs
	inputs   atomic.Int64 // written while holding inputsMu

	changes   atomic.Int64 // grows whenever either number changes
	twice     cached[int64]
	positions cached[[]state.RecordPosition]
}

// Open counts the records that the database has, and gives the ledger their holes. It must come before any other use.
func (l *Lot) Open(config Config) {
	l.config = config
	tx := config.Database.Begin()
	defer tx.Discard() // The next transaction reports the error again.
	l.count(&l.events, tx.CountParked(state.ParkedEvents))
	l.count(&l.inputs, tx.CountParked(state.ParkedInputs))
	l.dropped.Store(len(tx.Dropped()) > 0)
	for queue := range tx.ParkedStreams(state.ParkedInputs) {
		for p := range tx.Parked(state.ParkedInputs, queue) {
			l.setHoles(queue, &p, true)
		}
	}
}

// Events returns the number of parked events.
func (l *Lot) Events() int64 { return l.events.Load() }

// Inputs returns the number of parked inputs.
func (l *Lot) Inputs() int64 { return l.inputs.Load() }

// IsEmpty reports whether nothing is parked.
func (l *Lot) IsEmpty() bool { return l.events.Load() == 0 && l.inputs.Load() == 0 }

// Changes returns a number that grows whenever records are parked or leave.
func (l *Lot) Changes() int64 { return l.changes.Load() }

// AddEvents counts the events that a committed fold has parked or removed.
func (l *Lot) AddEvents(by int64) { l.count(&l.events, by) }

// SetEvents replaces the number of parked events.
func (l *Lot) SetEvents(number int64) {
	if l.events.Swap(number) != number {
		l.changes.Add(1)
	}
}

func (l *Lot) count(number *atomic.Int64, by int64) {
	if by != 0 {
		number.Add(by)
		l.changes.Add(1)
	}
}

// Count returns the number of parked records. One that is parked both as an event and as an input counts once.
func (l *Lot) Count() int64 {
	events, inputs := l.events.Load(), l.inputs.Load()
	if events == 0 || inputs == 0 || !l.config.FoldsAnInput {
		return events + inputs
	}
	twice, _ := l.twice.get(l, CountTwice) // The next transaction reports the error again.
	return max(events, events+inputs-twice)
}

// OnlyInputs returns the number of parked inputs that are not also parked as events.
func (l *Lot) OnlyInputs() int64 { return max(0, l.Count()-l.Events()) }

// A cached value is computed on demand, once for each change of a Lot. Its zero value is that of an empty Lot.
type cached[V any] struct {
	mu      sync.Mutex // guards all below
	changes int64      // of the Lot, when value was computed
	value   V
}

func (c *cached[V]) get(l *Lot, compute func(*state.Tx) V) (V, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	changes := l.changes.Load()
	if changes == c.changes {
		return c.value, nil
	}
	tx := l.config.Database.Begin()
	defer tx.Discard()
	value := compute(tx)
	if tx.Err() == nil {
		c.changes, c.value = changes, value
	}
	return value, tx.Err()
}
