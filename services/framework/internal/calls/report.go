package calls

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/web"
)

const (
	maxErrorBytes = 500
	// The pause between two notes of a call doubles from the first value to the second, because the
	// text of many errors changes with each attempt.
	minNotePause, maxNotePause = 10 * time.Second, 6 * time.Hour
	// undecidedPatience is how long the other side may take to decide before that counts as a failure.
	undecidedPatience = time.Minute
)

// A Report asks for a note in a call's stream.
type Report struct {
	// State is "" if the handler has failed on what the note already has.
	State    outbox.State
	At       time.Time // tells the reports of a call apart
	Since    time.Time
	Attempts int
	// Err is that of the last attempt, and HandlerErr that of the handler. Either may be nil.
	Err, HandlerErr error
	// Response is for Responded, and nil if the log cannot take it.
	Response event.Event
	// These two are for GivenUp.
	Cause        outbox.Cause
	MayHaveActed bool
	// IsUnsent corrects the note of an operator, who could not know that the call's only owner has made no attempt.
	IsUnsent bool
}

// EventType implements event.Event.
func (*Report) EventType() string { return outbox.Type }

// ID returns the id of the report's input. It differs from the key, which only the call's last decision may have as its cause.
func (r *Report) ID(stream, key string) string {
	return event.StepID("", fmt.Sprint("note ", key, " ", r.State, " ", r.At.UnixNano(), " ", r.Attempts), stream)
}

// Privacy says which errors may quote personal values. A note would keep those after the person is forgotten.
type Privacy struct{ OfSend, OfHandler bool }

// After returns the note that follows another, which is zero for the first. It returns false if the report has
// no news or was overtaken. For a call's first Responded, the caller adds the response.
func (r *Report) After(before *outbox.Note, now time.Time, privacy Privacy) (outbox.Note, bool) {
	next := *before
	next.State, next.Number, next.At = cmp.Or(r.State, before.State), before.Number+1, now
	next.Since, next.Attempts = cmp.Or(before.Since, r.Since.UTC(), now), max(before.Attempts, r.Attempts)
	next.Error, next.HandlerError = cmp.Or(text(r.Err, privacy.OfSend), before.Error), text(r.HandlerErr, privacy.OfHandler)
	isNews := next.State != before.State || next.Error != before.Error || next.HandlerError != before.HandlerError
	switch r.State {
	case outbox.Failing:
		return next, isNews && !before.IsSettled()
	case outbox.GivenUp:
		if r.IsUnsent {
			next.MayHaveActed = false
			return next, before.State == outbox.GivenUp && before.MayHaveActed
		}
		next.Cause, next.MayHaveActed, next.IsResponseLost = r.Cause, r.MayHaveActed || before.State != "", false
		return next, before.State != outbox.GivenUp && !before.HasResponse()
	case outbox.Responded:
		next.Cause, next.MayHaveActed = "", false
		return next, isNews
	default:
		return next, isNews && before.IsSettled()
	}
}

// IsNoteDue reports whether a call may get another note that only changes the text of an error.
func IsNoteDue(last *outbox.Note, now time.Time) bool {
	return last.Number == 0 || now.Sub(last.At) >= min(minNotePause<<min(last.Number-1, 16), maxNotePause)
}

// secretsOfURL matches the parts of a URL that often have credentials, and which net/http puts into its errors.
var secretsOfURL = regexp.MustCompile(`(\w+://)(?:[^\s"/@]*@)?([^\s"?]*)(?:\?[^\s"]*)?`)

// text returns an error as a note has it.
func text(err error, isPrivate bool) string {
	if err == nil {
		return ""
	}
	if isPrivate {
		return kindOf(err)
	}
	s := secretsOfURL.ReplaceAllString(err.Error(), "$1$2")
	if len(s) > maxErrorBytes {
		s = s[:maxErrorBytes-len("…")] + "…"
	}
	return strings.ToValidUTF8(s, "")
}

// kindOf describes an error without any text of the program or of the other side.
func kindOf(err error) string {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno.Error()
	}
	if problem, ok := errors.AsType[*web.Problem](err); ok {
		return fmt.Sprint("http ", problem.Status)
	}
	for _, known := range []error{personal.ErrForgotten, personal.ErrUnavailable, ErrUndecided, errAbandoned, context.DeadlineExceeded} {
		if errors.Is(err, known) {
			return known.Error()
		}
	}
	return "an error that may quote personal values; the service's log has it"
}
