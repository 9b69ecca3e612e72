package calls

import (
	"context"
	"errors"
	"iter"
	"net/http"
	"time"

	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

// A Service is all that a worker needs of the service whose calls it makes. Its methods are called concurrently.
type Service interface {
	// Read visits the next call of each stream, also if there is none. For nil it visits all streams that have calls.
	Read(streams []string, visit func(*Call)) error
	// Send makes one attempt and returns the response. It may change the call's trace.
	Send(ctx context.Context, call *Call) (event.Event, error)
	// Failed hears of each attempt that has no response.
	Failed(call *Call, err error)
	// Decide waits for the decision on a response, on Kept or on a *Report, and reports whether it has written
	// to the stream. It returns an error at once after the service has stopped.
	Decide(call *Call, outcome event.Event) (wrote bool, err error)
}

// A Holder says which instance has to make a call.
type Holder int

// The values of a Holder.
const (
	Nobody Holder = iota // The stream is parked, or this instance does not know it well enough.
	Other
	Sole   // This instance has all streams.
	Shared // This instance has the stream, and others run beside it.
)

// A Call is what the state says about a stream's calls of one name.
type Call struct {
	Stream string
	Holder Holder
	// Pending counts all of them. Unhandled of those were given up, the first at UnhandledSince, and wait for a
	// release with a handler of failures.
	Pending, Unhandled int
	UnhandledSince     time.Time

	// The other fields describe the call that is next, if Exists.
	Cause   event.StoredEvent // Its ID is the key.
	Request any
	Started time.Time // zero if it is not known
	Note    outbox.Note
}

// Exists reports whether the stream has a call to send or to decide on.
func (c *Call) Exists() bool { return c.Pending > c.Unhandled }

func (c *Call) isOwn() bool { return c.Exists() && c.Holder >= Sole }

// Deadline returns when the call is given up, or the zero time for never.
func (c *Call) Deadline(giveUpAfter time.Duration) time.Time {
	start := c.Started
	if start.IsZero() {
		start = c.Note.Since
	}
	if giveUpAfter <= 0 || start.IsZero() {
		return time.Time{}
	}
	return start.Add(giveUpAfter)
}

// Next returns a stream's calls of an effect of the outbox. A call that was given up and has no handler
// will never be sent again, so its successors need not wait for it.
func Next(tx *state.Tx, effect, stream string, handlesFailure bool) Call {
	queue, _ := outbox.QueueOf(tx, effect, stream)
	late := outbox.Late(tx, effect, stream)
	c := Call{Stream: stream, Pending: queue.Length + len(late)}
	if len(late) > 0 {
		c.Cause.ID, c.Request, c.Note = late[0].Key, late[0].Request, late[0]
		return c
	}
	for key := queue.First; key != ""; {
		e, _ := outbox.Get(tx, stream, key)
		p := outbox.ProgressOf(tx, stream, key)
		if p.Note != nil && p.Note.State == outbox.GivenUp && !handlesFailure {
			if c.Unhandled++; c.Unhandled == 1 {
				c.UnhandledSince = p.Note.Since
			}
			key = e.Next
			continue
		}
		c.Cause, c.Request, c.Started = event.StoredEvent{ID: key, Correlation: e.Correlation, TraceParent: e.TraceParent}, e.Data, p.Started
		if p.Note != nil {
			c.Note = *p.Note
		}
		break
	}
	return c
}

// Streams yields the streams that have calls of an effect of the outbox. It may yield one twice.
func Streams(tx *state.Tx, effect string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for stream := range outbox.LateStreams(tx, effect) {
			if !yield(stream) {
				return
			}
		}
		for stream := range outbox.Queues(tx, effect, "") {
			if !yield(stream) {
				return
			}
		}
	}
}

// Kept stands for the response or the failure that a call's note has.
type Kept struct{}

// EventType implements event.Event.
func (Kept) EventType() string { return outbox.Type }

// ErrUndecided is framework.ErrUndecided.
var ErrUndecided = errors.New("no outcome yet")

// A PermanentError says that no further attempt can succeed.
type PermanentError struct{ Err error }

func (e PermanentError) Error() string { return e.Err.Error() }
func (e PermanentError) Unwrap() error { return e.Err }

// CauseOf returns the cause for which the error of an attempt gives its call up, or "".
func CauseOf(err error) outbox.Cause {
	switch {
	case errors.Is(err, personal.ErrForgotten):
		return outbox.Forgotten
	case errors.As(err, new(PermanentError)):
		return outbox.Permanent
	}
	return ""
}

// isOutage reports whether an error is a failure of the other side itself and not a rejection of this call. Only
// outages open the circuit breaker.
func isOutage(err error) bool {
	if err == nil || errors.Is(err, ErrUndecided) || CauseOf(err) != "" {
		return false
	}
	rejected, isProblem := errors.AsType[*web.Problem](err)
	return !isProblem || rejected.Status >= http.StatusInternalServerError
}
