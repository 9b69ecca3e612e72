package framework

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/framework/internal/jsonmembers"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/framework/internal/routing"
	"github.com/stela-db/stela/services/framework/internal/timers"
	"github.com/stela-db/stela/services/state"
)

// A Definition is what is particular to one service. Its functions are pure: no clock, no randomness, no I/O.
// A program can write its own for a read model. Only that of an Entity decides.
type Definition struct {
	// Name is the service's name, such as event.Payment.
	Name string
	// Topic is the topic that the service appends to; "" for a read model.
	Topic string
	// Folds are the topics that make up the state. Default: Topic alone. If there are several, the state must not
	// depend on how their events interleave.
	Folds []string
	// Inputs are the topics whose events lead to decisions.
	Inputs []string
	// Unordered are those of Inputs whose events may be decided on in any order. One that cannot be processed then
	// delays no other, not even of its key.
	Unordered []string
	// Decoders say how to decode the events of Folds and Inputs, by topic. The topics of package event have decoders;
	// any other topic needs one here.
	Decoders map[string]event.Decoder
	// Fold applies one event of Folds to the state. Events that this build cannot decode are parked and never passed to
	// it. An event is parked as well if Fold returns an error or panics.
	Fold func(tx *state.Tx, e event.StoredEvent) error
	// Erase removes all that Fold has derived from a stream, once any of its events were erased. Fold
	// gets no later event of that stream. Without Erase the rows stay until the state is deleted, and
	// differ from those of a rebuild. See also RefusalErased.
	Erase func(tx *state.Tx, topic, stream string)
	// StateVersion is 0 for a state that belongs to the build which has folded it. With another number, all
	// builds of that number share their states, so it has to be raised when Fold writes other rows than before.
	StateVersion int
	// Partitioned are those of the folded topics in which events of different streams never touch
	// the same row. Their partitions are folded in parallel.
	Partitioned []string
	// CheckpointTopic is the compacted topic in which the instances share their checkpoints and
	// dropped events. No other service may use it. Default: Name + "-checkpoints". The topic with
	// the streams of the inputs has the same name, but ends in "-input-routes".
	CheckpointTopic string

	// streamOf returns the stream of Topic that an input may lead to an append to, "" if the input is irrelevant.
	streamOf func(in event.StoredEvent) string
	// decideAt returns the decision on an input at a time, given the state of that stream. It must not write to tx.
	// An error has the effect of a panic: a command fails, and an input of a topic is parked.
	decideAt func(tx *state.Tx, in event.StoredEvent, now time.Time) (Decision, error)
	effects  []Effect

	sources  sources // the topics of On and Project, which need no Decoders
	trusted  map[string]*trustedTopic
	isEntity bool
	divided  bool // see Entity.Divide
	// outbox has the names of NewCall and NewTimer, and outboxTimers only the latter.
	outbox, outboxTimers []*outboxName
	backfills            []backfill

	// build takes the place of the executable's hash, so that a test can play several builds.
	build string

	external *External // nil unless the rows are in a database that the instances share

	// shape describes the declarations that the rows depend on. A state with another one is folded again.
	shape      string
	hasIndexes bool                      // which a release without shapes does not maintain
	sharesRows bool                      // events of several keys may change one row of a read model
	starts     map[reaction]time.Time    // from StartAt; in a session, the result of checkpoints.Log.Starts
	rules      map[reaction]routing.Rule // of the reactions without a function

	declared      deploy.Description                           // the part of the release's description that no other field has
	eventDecoders map[string]func([]byte) (event.Event, error) // of an entity's own events
	firstName     string                                       // from RenamedFrom
	firstNames    firstNames

	acceptedRetention []string // from ReadModel.AcceptRetention

	bodies map[string]*jsonmembers.Layout // of an entity's commands

	personal personalTypes
	keys     *personal.Keys // nil unless personal.used
	// decideWithKeys is used instead of decideAt if there are keys.
	decideWithKeys func(ctx context.Context, keys *personal.Keys, tx *state.Tx, in event.StoredEvent, now time.Time) (Decision, error)
}

func (d *Definition) foldedTopics() []string {
	if len(d.Folds) > 0 {
		return d.Folds
	}
	return []string{d.Topic}
}

// decoder returns the decoder of a topic.
func (d *Definition) decoder(topic string) (event.Decoder, bool) {
	decoder, known := d.Decoders[topic]
	if !known {
		return event.DecoderOf(topic)
	}
	if decoder.Writer == "" && topic == d.Topic {
		decoder.Writer = d.Name
	}
	return decoder, true
}

// Validate reports the first topic whose events cannot be decoded, or inputs on which nothing decides.
func (d *Definition) Validate() error {
	for _, topic := range slices.Concat(d.foldedTopics(), d.Inputs) {
		decoder, known := d.decoder(topic)
		switch {
		case d.sources[topic] != nil:
		case topic == "":
			return fmt.Errorf("service %q has no topic: set Topic, or Folds for a read model", d.Name)
		case d.isEntity && topic == d.Topic && len(decoder.Types) == 0:
			if len(d.outbox) == 0 { // Otherwise its topic has the records of its calls and timers.
				return fmt.Errorf("entity %q can store nothing: declare an event with Event, or a call with NewCall", d.Name)
			}
		case !known || len(decoder.Types) == 0:
			return fmt.Errorf("service %q cannot read topic %q: add its writer and event types to Definition.Decoders", d.Name, topic)
		case decoder.Writer == "":
			return fmt.Errorf("service %q does not know who writes topic %q: set Writer in Definition.Decoders", d.Name, topic)
		}
	}
	if len(d.Inputs) > 0 && d.streamOf == nil {
		return fmt.Errorf("service %q has inputs, but no reactions: declare it with NewEntity and On", d.Name)
	}
	return nil
}

// A Decision is the result of an input: events to append, nothing because they are in the log already, or a rejection
// of the input.
type Decision struct {
	Events []event.Event
	// Aside is the reason why the input is rejected, or "". A rejected input has no events. The name is that of the first
	// release; use Reject.
	Aside string

	returned string          // the JSON of Decider.Return, or ""
	changes  []outbox.Change // even a rejection has one if it ends a call or a timer
}

// NoEvents is the decision to append nothing.
func NoEvents() Decision { return Decision{} }

// Append is the decision to append these events.
func Append(events ...event.Event) Decision { return Decision{Events: events} }

// Reject is the decision to reject the input.
func Reject(reason string) Decision { return Decision{Aside: reason} }

// An Input is what a decision is taken on: a record of an input topic, a command, or the outcome of a call.
type Input struct {
	event.StoredEvent

	record    *client.Record // nil for commands, timers and outcomes
	partition string         // as in a watermark; "" if the input has no position
	hashes    *fingerprint   // of a record
	before    time.Time      // the start of its reaction, if an earlier StartAt has added the input later
	turn      timers.Turn    // among the timers of its stream

	// layout is that of a command's type if the framework has encoded Value from a Go value, and otherwise nil.
	layout *jsonmembers.Layout
}

// An Intent is an external call that the log says is to be made.
type Intent struct {
	Stream string // the stream for the outcome
	// Cause is the event that caused the call. Its ID, Correlation and TraceParent are passed on.
	Cause event.StoredEvent
	Row   any // data for Call

	isSettled bool // The log has the response or the failure, which Call returns without an attempt.
}

// An Effect has the limits of a NewCall. A call is repeated until its outcome is in the log, so the other side must
// support idempotency keys. NewCall sets Name, Pending and Call, with which package frameworktest makes the calls.
type Effect struct {
	// Name is used in logs and metrics.
	Name string
	// Pending returns at most limit intents, ordered by stream, after the given stream ("" is the start).
	Pending func(tx *state.Tx, after string, limit int) []Intent
	// Call makes one call, and Input turns its outcome into an input. After an error the outcome is
	// unknown and the call is made again later. A *web.Problem below 500 and ErrUndecided show that the other side
	// works; any other error may open the circuit breaker.
	Call func(ctx context.Context, intent Intent) (event.Event, error)
	// Concurrency bounds the concurrent calls. Default 16.
	Concurrency int
	// Rate bounds the calls per second, so that the backlog after an outage does not arrive at once.
	// It applies to each instance. Default: no limit.
	Rate int
	// Timeout bounds one attempt, and thus the time that a stop waits for it. An attempt that ignores its context
	// is abandoned then, but its response still counts. Default 5 s.
	Timeout time.Duration
	// GiveUpAfter is the time from the start of a NewCall after which it is not sent again, and the handler
	// of OnFailure decides. It also applies to the calls that are already pending. Default: never.
	GiveUpAfter time.Duration
	// Failures is the number of consecutive failures that opens the circuit breaker. Then one failed call is retried in
	// each Cooldown until one succeeds. First calls are always made. Default 5.
	Failures int
	// Cooldown is the time between retries while the circuit breaker is open. Default 100 ms.
	Cooldown time.Duration

	// declared is the NewCall whose effect this is.
	declared *outboxName
	// withKeys returns a Call that decrypts its request with the keys.
	withKeys   func(*personal.Keys) func(context.Context, Intent) (event.Event, error)
	withSender func(send any) (Effect, error)
}
