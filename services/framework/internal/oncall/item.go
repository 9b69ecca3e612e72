package oncall

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/services/framework/internal/calls"
	"github.com/stela-db/stela/services/framework/internal/outbox"
)

// A Kind is what a list has. Its value is the word in the route and in the command.
type Kind string

// The values of a Kind.
const (
	Calls  Kind = "calls"
	Timers Kind = "timers"
)

// The states that need no note. The others are those of package outbox.
const (
	pending   = "pending" // only in a filter, where it selects all
	started   = "started"
	scheduled = "scheduled"
	overdue   = "overdue"
)

// States returns the states by which a list can be filtered.
func (k Kind) States() []string {
	if k == Calls {
		return []string{pending, started, string(outbox.Failing), string(outbox.Responded), string(outbox.GivenUp)}
	}
	return []string{pending, scheduled, overdue, string(outbox.Failing), string(outbox.Waiting)}
}

// An Item is a pending call or timer.
type Item struct {
	Name   string `json:"name"`
	Stream string `json:"stream"`
	Key    string `json:"key"`
	// Alias is the key by which the program knows a timer that its own handler has moved.
	Alias string `json:"alias,omitempty"`
	// State is started, failing, responded or given-up for a call, and scheduled, overdue, failing or waiting for a timer.
	State string `json:"state"`
	// Started is zero for a timer, and for a call whose start version 0.7 has folded.
	Started time.Time `json:"started,omitzero"`
	Due     time.Time `json:"due,omitzero"`
	// InputTime is the time that the handler gets, if an operator has moved the timer. Otherwise it gets Due.
	InputTime time.Time `json:"inputTime,omitzero"`
	// MovedTo is the new due time, in the result of a move.
	MovedTo      time.Time `json:"movedTo,omitzero"`
	FailingSince time.Time `json:"failingSince,omitzero"`
	// Attempts counts the attempts of a call that has failed. If no instance reports on the call, it is the number at AttemptsAsOf.
	Attempts     int       `json:"attempts,omitempty"`
	AttemptsAsOf time.Time `json:"attemptsAsOf,omitzero"`
	// NextAttempt is the end of the pause before the next attempt, or before the next run of a handler that has failed.
	// With AttemptsAsOf, it is the latest time at which that pause can end.
	NextAttempt  time.Time `json:"nextAttempt,omitzero"`
	Error        string    `json:"error,omitempty"`
	HandlerError string    `json:"handlerError,omitempty"`
	// WaitsFor says what has to happen before the item can go on, or is "".
	WaitsFor string `json:"waitsFor,omitempty"`
	// Skipped says why an action leaves the item as it is, or is "".
	Skipped string `json:"skipped,omitempty"`

	place       place
	correlation string
	offset      int64 // see outbox.Progress
}

// Effect returns the item's name in the log.
func (it *Item) Effect() string { return it.place.Effect }

// addLive replaces the values of a call's note by those of its worker. If the entity has personal data, the error stays
// that of the note, which quotes none.
func (it *Item) addLive(live *calls.FailingCall, isPersonal bool, now time.Time) {
	it.Attempts, it.AttemptsAsOf, it.NextAttempt = live.Attempts, time.Time{}, cmp.Or(live.Next, now)
	it.FailingSince = cmp.Or(it.FailingSince, live.Since)
	if !isPersonal {
		it.Error = cmp.Or(live.Error, it.Error)
	}
}

// A place is an item's position in its list. It stays valid after the item has ended.
type place struct {
	Due    time.Time `json:"d,omitzero"`
	Effect string    `json:"e"`
	IsLate bool      `json:"l,omitempty"` // a response to a cancelled call, which is in no queue
	Stream string    `json:"s"`
	Number int64     `json:"n,omitempty"`
	Key    string    `json:"k"`
}

// A cursor says where a list or an action continues.
type cursor struct {
	place

	// Began has the end of each partition of the service's topic when an action began. A list has none.
	Began []int64 `json:"b,omitempty"`
}

// compare follows the order of the tables: timers by due time, and calls by name and stream.
func (p *place) compare(q *place) int {
	first := cmp.Or(p.Due.Compare(q.Due), cmp.Compare(p.Effect, q.Effect))
	stream, number := cmp.Compare(p.Stream, q.Stream), cmp.Compare(p.Number, q.Number)
	switch {
	case first != 0 || !p.Due.IsZero():
		return cmp.Or(first, number, stream)
	case p.IsLate == q.IsLate:
		return cmp.Or(stream, number, cmp.Compare(p.Key, q.Key))
	case p.IsLate:
		return 1
	}
	return -1
}

func (c *cursor) String() string {
	data, _ := json.Marshal(c) // Its due time was read from JSON.
	return base64.RawURLEncoding.EncodeToString(data)
}

// A Filter selects the items that match all of its fields that are set.
type Filter struct {
	Name   string `json:"name,omitempty"`
	Stream string `json:"stream,omitempty"`
	Key    string `json:"key,omitempty"`
	// State also selects the states that are cases of it: failing has all calls that have failed, overdue all timers
	// that are due, and pending everything.
	State string `json:"state,omitempty"`
	// After is the Next of an earlier result.
	After string `json:"after,omitempty"`
	// Limit bounds the number of items.
	Limit int `json:"limit,omitempty"`
}

// Check returns the first mistake in a filter.
func (f *Filter) Check(kind Kind) error {
	if f.State != "" && !slices.Contains(kind.States(), f.State) {
		return fmt.Errorf("%s have no state %q: use one of %s", kind, f.State, strings.Join(kind.States(), ", "))
	}
	if f.Limit < 0 {
		return fmt.Errorf("the limit is %d: use a positive number", f.Limit)
	}
	_, err := f.start(kind)
	return err
}

// start returns the place after which the list continues. The zero place is before all others.
func (f *Filter) start(kind Kind) (after cursor, _ error) {
	if f.After == "" {
		return after, nil
	}
	data, err := base64.RawURLEncoding.DecodeString(f.After)
	if err != nil || json.Unmarshal(data, &after) != nil || after.Effect == "" || after.Due.IsZero() != (kind == Calls) {
		return after, fmt.Errorf("%.40q is no position in a list of %s: pass on the one that the previous page has ended with", f.After, kind)
	}
	return after, nil
}

func (f *Filter) selects() bool { return f.Name+f.Stream+f.Key+f.State != "" }

func (f *Filter) matches(it *Item) bool {
	if f.Key != "" && f.Key != it.Key && f.Key != it.Alias {
		return false
	}
	switch f.State {
	case "", pending, it.State:
		return true
	case overdue:
		return it.State != scheduled
	}
	return f.State == string(outbox.Failing) && it.Due.IsZero() && it.State != started
}

// A Page is a part of a list.
type Page struct {
	Items []Item `json:"items"`
	// Next is the Filter.After of the next page, or "" on the last one.
	Next string `json:"next,omitempty"`
}
