package frameworktest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/state"
)

// maxFirings ends a step in which timers keep setting each other.
const maxFirings = 10000

var errEndlessTimers = fmt.Errorf("%d timers fired in one step: let less time pass, or check that they end", maxFirings)

// A mode says what goes wrong in a run.
type mode string

const (
	plain mode = "as written"
	twice mode = "with every input twice"
	lost  mode = "with the state lost"
)

// A run is a service with a log in memory, with one partition per topic.
type run struct {
	mode       mode
	definition framework.Definition
	core       *framework.Core
	log        []client.Record  // the records of the folded topics
	next       map[string]int64 // the next offset of each topic
	effective  []delivery       // the inputs that led to events
	responses  []answer         // that have not been decided on

	// The outcome of the last step.
	appended, refusals []string
	ownEvents          int // of appended, without those of the timers that were due before the input
	returned           string
	err                error
}

// A delivery is an input for one stream.
type delivery struct {
	framework.Input
	target string
}

func (r *run) outcome() string {
	switch {
	case r.err != nil:
		return fmt.Sprintf("the error %q", r.err)
	case len(r.refusals) > 0:
		return fmt.Sprintf("refusals %q and events %v", r.refusals, r.appended)
	}
	return fmt.Sprintf("events %v", r.appended)
}

// rebuild replaces the state by one that is folded from the log.
func (r *run) rebuild() error {
	database, err := state.Open(state.Config{FS: vfs.NewMem(), Dir: "state"})
	if err != nil {
		return err
	}
	if r.core != nil {
		err = r.core.Database().Close()
	}
	r.core = framework.NewCore(r.definition, database)
	return errors.Join(err, r.core.Fold(r.log))
}

// disturb applies the run's mode after a step.
func (r *run) disturb(now time.Time) error {
	switch r.mode {
	case lost:
		return r.rebuild()
	case twice:
		for _, in := range r.effective {
			draft, err := r.core.Decide(in.target, []framework.Input{in.Input}, now)
			if err != nil {
				return err
			}
			if len(draft.Events) > 0 {
				return fmt.Errorf("%s appended %s again", in.Type, draft.Events[0].Type)
			}
		}
		return r.core.Fold(r.log)
	default:
		return nil
	}
}

// compare reports the first difference from the state of another run.
func (r *run) compare(other *run) error {
	left, right := r.core.Database().Begin(), other.core.Database().Begin()
	defer left.Discard()
	defer right.Discard()
	difference, err := state.Compare(left, right)
	if difference != nil {
		return fmt.Errorf("row %s is %s, but %s it is %s: folds and handlers must depend only on their arguments",
			difference.Key, difference.Left, other.mode, difference.Right)
	}
	return err
}

// place gives a record the next offset of its topic.
func (r *run) place(record *client.Record) {
	record.Offset = r.next[record.Topic]
	r.next[record.Topic]++
}

// fold adds a record to the log and folds it. It is an error if the record is parked.
func (r *run) fold(record client.Record) error {
	r.place(&record)
	r.log = append(r.log, record)
	if err := r.core.Fold([]client.Record{record}); err != nil {
		return err
	}
	tx := r.core.Database().Begin()
	defer tx.Discard()
	for stream := range tx.ParkedStreams(state.ParkedEvents) {
		for p := range tx.Parked(state.ParkedEvents, stream) {
			if p.Topic == record.Topic && p.Offset == record.Offset {
				return fmt.Errorf("the event is parked: %s", p.Reason)
			}
		}
	}
	return tx.Err()
}

// append stores events in the form that the server gives them.
func (r *run) append(stream string, events []client.Event) error {
	for _, e := range events {
		if err := r.fold(storedRecord(r.definition.Topic, stream, &e)); err != nil {
			return err
		}
		if e.Type != outbox.Type {
			r.appended = append(r.appended, e.Type+" "+string(e.Data))
		}
	}
	return nil
}

// submit decides on an input and appends the events.
func (r *run) submit(in framework.Input, now time.Time) error {
	for _, stream := range r.core.Streams(&in) {
		if err := r.fireBefore(stream, in, now); err != nil {
			return err
		}
		before := len(r.appended)
		if err := r.submitTo(stream, in, now); err != nil {
			return err
		}
		r.ownEvents += len(r.appended) - before
	}
	return nil
}

// fireBefore fires the timers that come before an input. As in a service, one whose handler fails stays pending,
// and the input goes ahead.
func (r *run) fireBefore(stream string, in framework.Input, now time.Time) error {
	fired := 0
	for timer, err := range r.core.TimersBefore(stream, in, now) {
		if fired++; err != nil || fired > maxFirings {
			return cmp.Or(err, errEndlessTimers)
		}
		_ = r.submitTo(stream, timer, now)
	}
	return nil
}

func (r *run) submitTo(stream string, in framework.Input, now time.Time) error {
	inputs := []framework.Input{in}
	if r.mode == twice {
		inputs = append(inputs, in)
	}
	draft, err := r.core.Decide(stream, inputs, now)
	if err != nil {
		return err
	}
	r.returned = draft.Verdicts[len(inputs)-1].Returned
	if len(draft.Rejected) > 0 {
		r.refusals = append(r.refusals, draft.Rejected[0].Reason)
	}
	if len(draft.Events) > 0 {
		r.effective = append(r.effective, delivery{in, stream})
	}
	return r.append(stream, draft.Events)
}

// deliver passes a record of another topic to the fold or to a decision.
func (r *run) deliver(record client.Record, now time.Time) error {
	if slices.Contains(r.definition.Folds, record.Topic) {
		return r.fold(record)
	}
	if !slices.Contains(r.definition.Inputs, record.Topic) {
		return fmt.Errorf("%s does not read topic %q: declare it with On or Project", r.definition.Name, record.Topic)
	}
	r.place(&record)
	in, err := r.core.Input(&record)
	if err != nil {
		return err
	}
	return r.submit(in, now)
}

// fireTimers fires the timers that are due up to until, also those that other timers set. It gives up
// the calls whose time passes on the way.
func (r *run) fireTimers(now, until time.Time) error {
	for fired := map[string]bool{}; len(fired) < maxFirings; {
		in, found, err := r.nextTimer(fired)
		if call, at := r.nextExpiry(); err == nil && !at.IsZero() && !at.After(until) && (!found || at.Before(in.Time)) {
			if at.After(now) {
				now = at
			}
			fired[call.intent.Cause.ID] = true
			if err := r.conclude(call, now); err != nil {
				return err
			}
			continue
		}
		if err != nil || !found || in.Time.After(until) {
			return err
		}
		if in.Time.After(now) {
			now = in.Time
		}
		fired[in.ID+in.Type] = true
		if err := r.submit(in, now); err != nil {
			return err
		}
	}
	return errEndlessTimers
}

func (r *run) nextTimer(fired map[string]bool) (framework.Input, bool, error) {
	tx := r.core.Database().Begin()
	defer tx.Discard()
	for in := range r.core.Timers(tx) {
		if !fired[in.ID+in.Type] {
			return in, true, nil
		}
	}
	return framework.Input{}, false, tx.Err()
}

// call makes the calls that are pending at the start of the step.
func (r *run) call(ctx context.Context, now time.Time) error {
	queued := r.queuedKeys()
	for isChosen := func(framework.Intent) bool { return true }; ; {
		if err := r.send(ctx, now, isChosen); err != nil || len(r.responses) == 0 {
			return errors.Join(r.respond(now), err)
		}
		if err := r.respond(now); err != nil {
			return err
		}
		isChosen = func(next framework.Intent) bool { return queued[next.Cause.ID] }
	}
}
