package framework

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/framework/internal/parking"
	"github.com/stela-db/stela/services/framework/internal/progress"
	"github.com/stela-db/stela/services/framework/internal/timers"
	"github.com/stela-db/stela/services/internal/panics"
	"github.com/stela-db/stela/services/state"
)

// ErrFold is wrapped by the error of an event that cannot be folded.
var ErrFold = errors.New("cannot apply event to the state")

// versions holds the newest version of each stream of the folded topics.
var versions = state.NewTable[int64]("version")

// A Core is a service without goroutines, network and clock: it folds records and drafts decisions. It is safe for
// concurrent use.
type Core struct {
	definition Definition
	database   *state.Database
	decoders   map[string]event.Decoder
	openErr    error // from NewCore; every fold and decision fails with it
	outdated   bool  // the rows were folded for other declarations or another StateVersion
	otherBuild bool  // another build has folded rows, and no StateVersion vouches for them
	unmarked   bool  // version 0.6 may have folded the state; see outboxMark

	rejections atomic.Int64 // counts the inputs that SaveCheckpoint has stored as rejected

	timers []timers.Name // the declared ones
	// hasEnded reports whether no stream takes a backfill any more. It is nil without a session.
	hasEnded func(backfill string) bool

	names     map[reaction]string // stand for the reactions in the topic of the routes
	tags      map[reaction]string // stand for the reactions in watermarks
	topicTags map[string]string   // all tags of each input topic
	ledger    *progress.Ledger    // shared with the cores of Scratch

	removalMu sync.Mutex  // guards the partitions that are being removed against Replay; comes before foldMu
	foldMu    sync.Mutex  // guards writes of the domain rows, checkpoints and parked events
	anyErased atomic.Bool // erasedStreams may have rows

	lot parking.Lot
	// abandoned has, by stream, the numbers of each effect that an erasure has ended, until the session reports them.
	abandoned sync.Map
}

// NewCore returns a core on a database, which it resets if it has another StateVersion.
func NewCore(definition Definition, database *state.Database) *Core {
	err := database.SetVersion(definition.StateVersion)
	c := openCore(definition, database)
	c.openErr = cmp.Or(err, c.openErr)
	return c
}

// openCore is NewCore for a caller that first has to find out whether the log can rebuild the state.
func openCore(definition Definition, database *state.Database) *Core {
	c := &Core{definition: definition, database: database, ledger: &progress.Ledger{}, decoders: map[string]event.Decoder{}}
	for _, topic := range slices.Concat(definition.foldedTopics(), definition.Inputs) {
		c.decoders[topic], _ = definition.decoder(topic)
	}
	for _, n := range definition.outboxTimers {
		c.timers = append(c.timers, timers.Name{Declared: n.name, Effect: n.stored()})
	}
	c.tags, c.topicTags, c.names = map[reaction]string{}, map[string]string{}, map[reaction]string{}
	for _, r := range definition.reactions() {
		c.names[r], c.tags[r] = r.String(), shortHash(r.String(), progress.TagLength)
		c.topicTags[r.Topic] += c.tags[r]
	}
	c.openErr = cmp.Or(c.checkBuild(), c.checkShape())
	tx := database.Begin()
	defer tx.Discard() // the next transaction reports the error again
	for range erasedStreams.Scan(tx) {
		c.anyErased.Store(true)
		break
	}
	c.openParking()
	return c
}

// Database returns the core's database.
func (c *Core) Database() *state.Database { return c.database }

func (c *Core) version(tx *state.Tx, topic, stream string) int64 {
	version, found := versions.Get(tx, topic, stream)
	if !found {
		return -1
	}
	return version
}

// Version returns the newest folded version of a stream of the service's topic, -1 for none.
func (c *Core) Version(stream string) (int64, error) {
	tx := c.database.Begin()
	defer tx.Discard()
	version := c.version(tx, c.definition.Topic, stream)
	return version, tx.Err()
}

// A Draft is the events that decisions on one stream want to append.
type Draft struct {
	Stream   string
	Expected client.Expected // the version that the decisions are based on
	Events   []client.Event
	Rejected []state.RejectedInput // inputs that lead to no events
	Verdicts []Verdict             // one per input, in order
	// Backfilled is the number of events that are those of backfills. They precede the events of the inputs.
	Backfilled int

	backfills  takenBackfills
	watermarks progress.Watermarks // that hold once the draft stands; its last event has them
	causes     []state.Cause       // of its events
}

// A Verdict is one input's part of a Draft.
type Verdict struct {
	// Events is the number of the input's events. They follow those of the inputs before it. A record that
	// starts or ends calls and timers counts as one.
	Events int
	// Duplicate says that the input has already taken effect, in the log or earlier in the draft, or
	// that the stream has read past it.
	Duplicate bool
	// KeyReused says that a Duplicate is a command with another body than the one that has taken effect.
	KeyReused bool
	// Refusal is the reason why the input is rejected, or "".
	Refusal string
	// Returned is the JSON that the handler of a command has passed to Decider.Return, or "".
	Returned string
}

// Decide decides on inputs of one stream, each on the state that results from the previous ones, so that all events can
// be appended together. It skips an input that the stream has already decided on.
func (c *Core) Decide(stream string, inputs []Input, now time.Time) (Draft, error) {
	pointers := make([]*Input, len(inputs))
	for i := range inputs {
		pointers[i] = new(inputs[i])
		pointers[i].turn = timers.Turn{}
	}
	return c.decide(context.Background(), stream, pointers, now)
}

// decide is Decide with a context, which ends the wait for the keys of personal data. The verdicts end before the
// first input whose turn is after a due timer.
func (c *Core) decide(ctx context.Context, stream string, inputs []*Input, now time.Time) (Draft, error) {
	if c.openErr != nil {
		return Draft{}, c.openErr
	}
	tx := c.database.Begin()
	defer tx.Discard()
	if c.lot.Events() > 0 && tx.IsParked(state.ParkedEvents, state.Stream{Topic: c.definition.Topic, Key: stream}) {
		return Draft{}, fmt.Errorf("%s: %s: %w", c.definition.Name, stream, ErrParked)
	}
	version := c.version(tx, c.definition.Topic, stream)
	var backfills []*Input
	// A call's note runs none of the entity's code. It must keep a response even while a backfill fails.
	if len(inputs) != 1 || !inputs[0].isReport() {
		backfills = c.pendingBackfills(tx, stream)
	}
	if len(backfills) > 0 {
		inputs = slices.Concat(backfills, inputs)
	}
	draft := Draft{Stream: stream, Expected: client.Expected(version), Verdicts: make([]Verdict, len(inputs))}
	draft.watermarks = c.ledger.Unwritten(stream, draft.Expected)
	order := c.orderOf(tx, stream, now)
	for i := range inputs {
		in, seed := inputs[i].forStream(stream)
		if i < len(backfills) { // Its id is the same in all streams.
			seed = stream + "\x00" + seed
		}
		known := c.recognize(tx, stream, in)
		cause, remembered := known.cause, known.remembered
		if known.isRepeat || known.isReused || c.hasPassed(tx, &draft, in) {
			draft.Verdicts[i].Duplicate, draft.Verdicts[i].KeyReused = true, known.isReused
			if cause.Origin == commandOrigin && known.isRepeat {
				draft.Verdicts[i].Returned, _ = commandResults.Get(tx, stream, in.ID)
			}
			continue
		}
		if order.Blocks(&inputs[i].turn) {
			draft.Verdicts = draft.Verdicts[:i]
			break
		}
		c.pass(&draft, in)
		decision, err := c.decideOne(ctx, tx, stream, in.withOrigin(cause.Origin), now)
		if err != nil {
			return Draft{}, err
		}
		if decision.Aside != "" {
			draft.Rejected = append(draft.Rejected, c.rejection(in, decision.Aside))
			draft.Verdicts[i].Refusal, decision.Events = decision.Aside, nil
		}
		draft.Verdicts[i].Events = len(decision.Events) + min(1, len(decision.changes))
		if cause.Origin == commandOrigin {
			draft.Verdicts[i].Returned = decision.returned
		}
		if remembered && tx.HasCauseID(stream, in.ID) { // The events' ids must differ from those of that input.
			seed = cause.Origin + "\x00" + seed
		}
		// The record with the changes has the ordinal -1. It comes first, so that the watermarks are on an event
		// if there is one, where version 0.6 reads them too.
		for ordinal := -min(1, len(decision.changes)); ordinal < len(decision.Events); ordinal++ {
			var e event.StoredEvent
			if ordinal >= 0 {
				e = c.draftEvent(in, stream, event.ID(c.definition.StoredName(), seed, ordinal), decision.Events[ordinal])
			} else {
				e, err = c.draftOutboxRecord(in, stream, seed, decision.changes)
			}
			version++
			e.Version, e.Time = version, now.UTC()
			wire, encodeErr := Encode(&e)
			if err = cmp.Or(err, encodeErr); err != nil {
				return Draft{}, fmt.Errorf("%s: decide on %s: %w: %w", c.definition.Name, in.Type, errUndecidable, err)
			}
			if remembered {
				wire.Extensions = append(wire.Extensions, client.Attribute{Name: originAttribute, Value: cause.Origin})
			}
			if result := draft.Verdicts[i].Returned; result != "" && ordinal == min(0, len(decision.Events)-1) {
				wire.Extensions = append(wire.Extensions, client.Attribute{Name: resultAttribute, Value: result})
				commandResults.Put(tx, result, stream, in.ID)
			}
			// The next input sees the result of this one. The transaction is discarded at the end.
			if ordinal >= 0 {
				err = c.apply(tx, e)
			} else if i < len(inputs)-1 {
				outbox.Apply(tx, &e, decision.changes)
				order.Changed()
			}
			if err != nil {
				return Draft{}, fmt.Errorf("%s: decide on %s: %w: %w", c.definition.Name, in.Type, errUndecidable, err)
			}
			draft.Events = append(draft.Events, wire)
		}
		if n := draft.Verdicts[i].Events; remembered && n > 0 {
			known.remember(tx, in, draft.Events[len(draft.Events)-n:])
			draft.causes = append(draft.causes, cause)
		}
	}
	if err := tx.EncodeRows(); errors.Is(err, state.ErrRow) {
		return Draft{}, fmt.Errorf("%s: %w: %w", c.definition.Name, errUndecidable, err)
	} else if err != nil {
		return Draft{}, fmt.Errorf("%s: decide: %w", c.definition.Name, err)
	}
	if err := c.finishBackfills(&draft, backfills, now); err != nil {
		return Draft{}, err
	}
	if len(draft.Events) > 0 && len(draft.watermarks) > 0 {
		last := &draft.Events[len(draft.Events)-1]
		last.Extensions = append(last.Extensions, client.Attribute{Name: watermarkAttribute, Value: draft.watermarks.String()})
	}
	return draft, nil
}

// errUndecidable says that a decision fails each time it is taken.
var errUndecidable = errors.New("cannot decide on the input")

func (c *Core) decideOne(ctx context.Context, tx *state.Tx, stream string, in *Input, now time.Time) (decision Decision, err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("%s: decide on %s: %w: panic: %s", c.definition.Name, in.Type, errUndecidable, panics.Describe(cause))
		}
	}()
	switch d := &c.definition; {
	case c.isErased(tx, d.Topic, stream):
		decision = Reject(RefusalErased)
	case in.record != nil && d.streamFor(in.StoredEvent) == "": // Only another release reacts to it.
	case in.record != nil && d.streamFor(in.StoredEvent) != stream:
		err = errors.New("another release has chosen this stream for it: run that release, or drop the input")
	case d.keys != nil:
		if decision, err = d.decideWithKeys(ctx, d.keys, tx, in.StoredEvent, now); ctx.Err() != nil {
			return decision, context.Cause(ctx) // The input is not to blame, so it must not be parked.
		}
	default:
		decision, err = d.decideAt(tx, in.StoredEvent, now)
	}
	if err != nil {
		return decision, fmt.Errorf("%s: decide on %s: %w: %w", c.definition.Name, in.Type, errUndecidable, err)
	}
	for _, e := range decision.Events {
		if _, known := c.decoders[c.definition.Topic].Types[e.EventType()]; !known {
			return decision, fmt.Errorf("%s: decide on %s: %w: Definition.Decoders has no %s", c.definition.Name, in.Type, errUndecidable, e.EventType())
		}
	}
	return decision, nil
}

func (c *Core) draftEvent(in *Input, stream, id string, data event.Event) event.StoredEvent {
	e := event.StoredEvent{
		Topic: c.definition.Topic, Partition: -1, Offset: -1, Stream: stream,
		ID: id, Type: data.EventType(), Source: event.Source(c.definition.StoredName()),
		Correlation: in.Correlation, Causation: in.ID, TraceParent: in.TraceParent, Data: data,
	}
	if e.Correlation == "" {
		e.Correlation = in.ID
	}
	return e
}

// SaveCheckpoint stores the checkpoints of the inputs and the rejected ones.
func (c *Core) SaveCheckpoint(inputs client.Offsets, rejected []state.RejectedInput) error {
	tx := c.database.Begin()
	defer tx.Discard()
	for topic, offsets := range inputs {
		for partition, next := range offsets {
			tx.SetInput(topic, int32(partition), next)
		}
	}
	for _, input := range rejected {
		tx.PutRejected(input)
	}
	if err := tx.Commit(); err != nil {
		return fmt.Errorf("%s: record inputs: %w", c.definition.Name, err)
	}
	c.rejections.Add(int64(len(rejected)))
	return nil
}
