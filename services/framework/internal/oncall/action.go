package oncall

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/stela-db/stela/internal/parse"
	"github.com/stela-db/stela/services/framework/internal/calls"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/state"
)

// maxTextBytes bounds the operator and the reason, which each changed stream stores.
const maxTextBytes = 500

// lastYear is too late for a move. With an offset, it could reach a year that has no JSON, and that sorts first.
const lastYear = 9999

// A Verb is an action. Its value is the word in the route, in the command and in the log.
type Verb string

// The first two are for calls, and the others for timers.
const (
	Retry  Verb = outbox.Retry
	GiveUp Verb = "give-up"
	Cancel Verb = "cancel"
	Move   Verb = "move"
)

// Verbs returns the actions on a kind.
func (k Kind) Verbs() []Verb {
	if k == Calls {
		return []Verb{Retry, GiveUp}
	}
	return []Verb{Cancel, Move}
}

// Kind returns what the action is for.
func (v Verb) Kind() Kind {
	if slices.Contains(Calls.Verbs(), v) {
		return Calls
	}
	return Timers
}

// A Request asks for an action on the items of a filter.
type Request struct {
	Filter

	// All is required if the filter selects by nothing.
	All bool `json:"all,omitempty"`
	// To is the new due time, for a move.
	To time.Time `json:"to,omitzero"`
	// By is a duration such as "48h", for a move. Without To, it counts from each due time, or from now if that
	// is later.
	By string `json:"by,omitempty"`

	Reason string `json:"reason,omitempty"`
	// Operator is recorded only if the service has no logins. Otherwise the caller's login is.
	Operator string `json:"operator,omitempty"`
	// Preview asks for the result without any change.
	Preview bool `json:"preview,omitempty"`
}

// IsSingle reports whether the request names one item.
func (r *Request) IsSingle() bool { return r.Key != "" }

// Check returns the first mistake in a request.
func (r *Request) Check(verb Verb) error {
	isBad := func(text string) bool {
		return len(text) > maxTextBytes || !utf8.ValidString(text) || strings.ContainsFunc(text, unicode.IsControl)
	}
	by, byErr := r.delay()
	switch {
	case r.selects() == r.All:
		return fmt.Errorf("select the %s by name, stream, key or state, or else ask for all", verb.Kind())
	case byErr != nil:
		return byErr
	case by < 0:
		return errors.New("a duration only postpones timers: give the time to move to")
	case verb == Move && !r.To.After(time.Time{}) && (r.By == "" || !r.To.IsZero()):
		return errors.New("a move needs the time to move to, or a duration to move by")
	case r.To.Year() >= lastYear:
		return errors.New("a timer can move only to a time before the year 9999: cancel it instead")
	case verb != Move && (!r.To.IsZero() || r.By != ""):
		return fmt.Errorf("only a move takes a time: leave it out of a %s", verb)
	case strings.TrimSpace(r.Reason) == "" && !r.Preview:
		return errors.New("give a reason, which is recorded in each stream")
	case isBad(r.Reason) || isBad(r.Operator):
		return fmt.Errorf("the reason and the operator must each be one line of at most %d bytes", maxTextBytes)
	}
	return r.Filter.Check(verb.Kind())
}

func (r *Request) delay() (time.Duration, error) {
	if r.By == "" {
		return 0, nil
	}
	return parse.Duration(r.By)
}

// target returns the due time that a move gives a timer. It keeps the offset from UTC that the program has chosen.
func (r *Request) target(it *Item, now time.Time) time.Time {
	by, _ := r.delay() // The request has been checked.
	from := it.Due
	if now.After(from) {
		from = now
	}
	if !r.To.IsZero() {
		from = r.To
	}
	_, offset := it.Due.Zone()
	return from.Add(by).In(time.FixedZone("", offset))
}

// A Result says what an action has done to one page of its items, or would do in a preview.
type Result struct {
	// Page has the items as they were before. It is empty if Hidden is set.
	Page

	// Changed counts the items without Skipped, and Failed those that could not be decided on.
	Changed int `json:"changed"`
	Failed  int `json:"failed,omitempty"`
	// Hidden says that the caller may not read the service's topic. The action has then covered all of its items.
	Hidden bool `json:"hidden,omitempty"`
}

// obstacle returns why an action does not apply to an item, or "".
func (r *Request) obstacle(verb Verb, it *Item, now time.Time) string {
	switch state := outbox.State(it.State); {
	case verb == Retry && it.WaitsFor != "":
		return "it waits for " + it.WaitsFor
	case verb == GiveUp && state == outbox.Responded:
		return "it has a response, and only its handler fails"
	case verb == GiveUp && state == outbox.GivenUp:
		return "it was given up before"
	case verb == Move && it.Due.Equal(r.target(it, now)):
		return "it has that due time"
	case verb == Move && r.target(it, now).Year() >= lastYear:
		return "it would reach the year 9999"
	}
	return ""
}

// A Step is the input of an action on one item.
type Step struct {
	verb    Verb
	request *Request
	name    Name
	item    *Item
	// These are the results of the last Decide.
	skipped string
	movedTo time.Time
}

// Stream returns the stream that decides on the step.
func (s *Step) Stream() string { return s.item.Stream }

// Correlation returns that of the decision which has started the item.
func (s *Step) Correlation() string { return s.item.correlation }

// Decide returns the changes of the step. There are none if the item has changed since it was listed, so that
// the action no longer applies.
func (s *Step) Decide(tx *state.Tx, now time.Time) []outbox.Change {
	effect, stream, key := s.name.Effect, s.item.Stream, s.item.Key
	note := outbox.NoteOf(tx, effect, stream, key)
	it := s.name.lateItem(stream, &note)
	if e, isPending := outbox.Get(tx, stream, key); isPending {
		it = s.name.item(tx, stream, &e, now)
	} else if !note.HasResponse() {
		s.skipped = "it has ended"
		return nil
	}
	s.skipped = s.request.obstacle(s.verb, &it, now)
	if !s.request.matches(&it) {
		s.skipped = "its state is now " + it.State
	}
	if s.skipped != "" {
		return nil
	}
	action := outbox.Action{Op: string(s.verb), Effect: effect, Key: key, Operator: s.request.Operator, Reason: s.request.Reason}
	changes := []outbox.Change{action.Change()}
	switch s.verb {
	case Retry: // The owner finds the action in the record.
	case GiveUp:
		// If the call is next in its stream, some instance may be making an attempt right now. Its worker knows better.
		report := calls.Report{State: outbox.GivenUp, Cause: outbox.ByOperator, Attempts: s.item.Attempts}
		report.MayHaveActed = it.WaitsFor != earlierCall
		next, _ := report.After(&note, now, calls.Privacy{})
		next.Effect, next.Key = effect, key
		changes = append(changes, next.Change())
	case Cancel:
		changes = append(changes, outbox.Change{Op: outbox.Cancel, Effect: effect, Key: key})
	case Move:
		s.movedTo = s.request.target(&it, now)
		move := outbox.Change{Op: outbox.Move, Effect: effect, Key: key, Due: new(s.movedTo)}
		move.InputTime = new(cmp.Or(it.InputTime, it.Due))
		changes = append(changes, move)
	}
	return changes
}
