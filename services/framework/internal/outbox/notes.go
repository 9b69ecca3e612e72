package outbox

import (
	"encoding/json"
	"iter"
	"slices"
	"time"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/state"
)

// Version 0.7 ignores notes, and after a rollback it has to find the stream of every row. These tables therefore have
// names that it knows too.
var (
	// progress shares the table of the commands' results, whose keys have only two parts. That keeps it out of the
	// digest, and every release erases it with its stream.
	progress = state.NewLocalTable[Progress]("result") // by stream, progressPart and key
	// late has the responses to cancelled calls whose handler has failed. A worker has to find them by their effect.
	late = state.NewTable[[]Note]("call") // by lateKey and stream
)

const progressPart = ".call"

func lateKey(effect string) string { return effect + " cancelled" }

// A State says how far a call has come that did not simply succeed.
type State string

// A call whose state is Responded or GivenUp is not sent again.
const (
	Failing   State = "failing"   // The attempts go on.
	Responded State = "responded" // The handler has failed on the response.
	GivenUp   State = "given-up"  // The call waits for the handler of its failure.
	Refused   State = "refused"   // A handler has ended the call or the timer with a refusal.
	Waiting   State = "waiting"   // A due timer waits for a parked input. One whose handler fails is Failing.
)

// A Cause says why a call was given up.
type Cause string

// The constants of framework.FailureCause explain these.
const (
	Permanent    Cause = "permanent"
	Forgotten    Cause = "forgotten"
	Expired      Cause = "expired"
	ResponseLost Cause = "response-lost"
	ByOperator   Cause = "operator"
)

// A Note records why a call or a due timer has not ended. It replaces its earlier notes.
type Note struct {
	Effect string    `json:"effect"`
	Key    string    `json:"key"`
	State  State     `json:"state"`
	Number int       `json:"number"` // counts the notes of the call, from 1
	At     time.Time `json:"at"`
	Since  time.Time `json:"since"` // the first failure
	// Attempts is the number that its writer knew of. Later attempts with the same error get no note.
	Attempts     int    `json:"attempts,omitempty"`
	Error        string `json:"error,omitempty"`        // of the last attempt that has failed
	HandlerError string `json:"handlerError,omitempty"` // of the handler's last run, or the reason of its refusal

	Response json.RawMessage `json:"response,omitempty"`
	// IsResponseLost says that the response could not be stored, so only the process that got it has it.
	IsResponseLost bool `json:"responseLost,omitempty"`
	// Request is set only for a cancelled call, which has no entry.
	Request json.RawMessage `json:"request,omitempty"`

	Cause        Cause `json:"cause,omitempty"`
	MayHaveActed bool  `json:"mayHaveActed,omitempty"`
}

// IsSettled reports whether the call needs a decision instead of another attempt.
func (n *Note) IsSettled() bool { return n.State == Responded || n.State == GivenUp }

// HasResponse reports whether the log has the call's response.
func (n *Note) HasResponse() bool { return n.State == Responded && !n.IsResponseLost }

// Change returns the change that writes the note.
func (n *Note) Change() Change { return Change{Op: Noted, Effect: n.Effect, Key: n.Key, Note: n} }

// Progress is what the log says about a pending call or timer beyond its Entry.
type Progress struct {
	// Started is zero for a timer, and if version 0.7 has folded the start.
	Started time.Time `json:"started"`
	// Offset is that of the record with the start, or with an operator's last move. It is 0 if a version up to 0.8
	// has folded that record.
	Offset int64 `json:"offset,omitempty"`
	// InputTime is that of the timer's last move; see Change.
	InputTime *time.Time `json:"inputTime,omitempty"`
	Note      *Note      `json:"note,omitempty"`
}

// ProgressOf returns the progress of a pending call or timer.
func ProgressOf(tx *state.Tx, stream, key string) Progress {
	p, _ := progress.Get(tx, stream, progressPart, key)
	return p
}

// NotedQueues is Queues for the streams in which a pending call or timer has a note. It fails in a transaction that has written.
func NotedQueues(tx *state.Tx, effect, after string) iter.Seq2[string, Queue] {
	return func(yield func(string, Queue) bool) {
		for key := range queues.KeysWith(tx, state.Range{Prefix: []string{effect}, After: []string{after}}, progress, progressPart, `"note":`) {
			if queue, _ := QueueOf(tx, effect, key[1]); !yield(key[1], queue) {
				return
			}
		}
	}
}

// NoteOf returns the newest note of a call that is pending, or whose response has outlasted its cancellation.
// It returns the zero Note if there is none.
func NoteOf(tx *state.Tx, effect, stream, key string) Note {
	if _, isPending := Get(tx, stream, key); isPending {
		if note := ProgressOf(tx, stream, key).Note; note != nil {
			return *note
		}
	}
	for _, note := range Late(tx, effect, stream) {
		if note.Key == key {
			return note
		}
	}
	return Note{}
}

// Late returns the notes with the responses to a stream's cancelled calls that still need a decision.
func Late(tx *state.Tx, effect, stream string) []Note {
	notes, _ := late.Get(tx, lateKey(effect), stream)
	// Version 0.7 may have folded the decision, and leaves the row as it is.
	return slices.DeleteFunc(notes, func(n Note) bool { return tx.HasCauseID(stream, n.Key) })
}

// LateStreams yields the streams for which Late may return notes.
func LateStreams(tx *state.Tx, effect string) iter.Seq2[string, []Note] {
	return byStream(late.Scan(tx, lateKey(effect)))
}

// applyToProgress applies a change before Apply changes its entry e.
func applyToProgress(tx *state.Tx, record *event.StoredEvent, c *Change, e *Entry, isPending bool) {
	switch stream := record.Stream; {
	case c.Op == Start:
		if isPending {
			return
		}
		p := Progress{Offset: record.Offset}
		if c.Due == nil {
			p.Started = record.Time
		}
		progress.Put(tx, p, stream, progressPart, c.Key)
	case !isPending && c.Op == End:
		setLate(tx, stream, c, nil)
	case !isPending:
		if c.Op == Noted && c.Note.HasResponse() {
			setLate(tx, stream, c, c.Note)
		}
	case c.Op == Noted:
		p := ProgressOf(tx, stream, c.Key)
		p.Note = c.Note
		progress.Put(tx, p, stream, progressPart, c.Key)
	case c.Op == Move:
		p := Progress{Offset: record.Offset, InputTime: c.InputTime}
		if c.InputTime == nil {
			p.Offset = ProgressOf(tx, stream, c.Key).Offset
		}
		progress.Put(tx, p, stream, progressPart, c.Key)
	case c.Op == End || e.Due != nil:
		progress.Delete(tx, stream, progressPart, c.Key)
	default:
		p, found := progress.Get(tx, stream, progressPart, c.Key)
		if found {
			progress.Delete(tx, stream, progressPart, c.Key)
		}
		if p.Note != nil && p.Note.HasResponse() {
			p.Note.Request = e.Data
			setLate(tx, stream, c, p.Note)
		}
	}
}

// setLate replaces the note of a cancelled call, or removes it if note is nil.
func setLate(tx *state.Tx, stream string, c *Change, note *Note) {
	notes, found := late.Get(tx, lateKey(c.Effect), stream)
	if notes = slices.DeleteFunc(notes, func(n Note) bool { return n.Key == c.Key }); note != nil {
		notes = append(notes, *note)
	}
	if len(notes) > 0 {
		late.Put(tx, notes, lateKey(c.Effect), stream)
		progress.Put(tx, Progress{}, stream, latePart, c.Effect)
	} else if found {
		late.Delete(tx, lateKey(c.Effect), stream)
		progress.Delete(tx, stream, latePart, c.Effect)
	}
}

// latePart marks the rows of progress that name the effects for which a stream has a row in late.
const latePart = ".late"

// EraseLate removes a stream's responses to cancelled calls. It must run before the stream's results are erased.
func EraseLate(tx *state.Tx, stream string) {
	for key := range progress.Scan(tx, stream, latePart) {
		late.Delete(tx, lateKey(key[len(key)-1]), stream)
	}
}
