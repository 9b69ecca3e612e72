package framework

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/state"
)

// Another release cannot know the key of a call that only this fold has derived, and would start it again at a later event.
// The worker therefore appends a start record before the first attempt. That record has no data for a fold, only the
// attribute of the journal. Version 0.5 skips it as foreign because of its source.
const (
	callStartedType   = outbox.Type
	callStartedSource = outbox.Source
)

func isCallStart(r *client.Record) bool {
	if eventType, _ := r.LastHeader(event.HeaderType); string(eventType) != callStartedType {
		return false
	}
	source, _ := r.LastHeader(event.HeaderSource)
	return string(source) == callStartedSource
}

// decodeCallStart makes a start record an event without a reaction for its own entity. All others skip it like a truncation marker.
func (c *Core) decodeCallStart(e *event.StoredEvent, r *client.Record) {
	if e.Type, e.Data = callStartedType, (removal{}); r.Topic != c.definition.Topic || c.definition.foldFor == nil {
		return
	}
	text := func(name string) string {
		value, _ := r.LastHeader(name)
		return string(value)
	}
	e.ID, e.Correlation, e.TraceParent = text(event.HeaderID), text(event.HeaderCorrelation), text(event.HeaderTraceParent)
	e.Data, e.Effects = unread(callStartedType), c.decodeJournal(e.ID, []byte(text("ce_"+journalAttribute)))
}

// foldCallStart folds a start record. It leaves the state and all other calls and timers as they are.
func (c *Entity[S]) foldCallStart(j *journal, e *event.StoredEvent) (err error) {
	for i := range c.calls {
		if call := &c.calls[i]; j.step(c.firstNames.effect(deploy.Call, call.effect.Name)).recorded.exists() {
			c.rows.Update(j.tx, func(row *entityRow[S], _ bool) {
				j.unclaimed = row.Unclaimed
				err = errors.Join(err, c.foldCall(j, row, e, call))
				row.Unclaimed = j.unclaimed
			}, e.Stream)
		}
	}
	return err
}

// A callStart is a start record that has yet to be appended.
type callStart struct {
	client.Event
	expected client.Expected // the version at which the call was derived
}

// startOf returns the start record that a pending call needs, or nil.
func (w *worker) startOf(tx *state.Tx, intent *Intent) *callStart {
	// A service that has only ever had one fold derives the same keys as its instances of version 0.5, which may still be running.
	if writer := w.unrecordedWriter(tx, intent.Stream); writer == "" || writer == byUnknown && w.release.HasOneFold() {
		return nil
	}
	d, key := w.definition, intent.Cause.ID
	version := w.core.version(tx, d.Topic, intent.Stream)
	id := event.StepID(d.StoredName(), callStartedType+" "+key+" "+strconv.FormatInt(version, 10), intent.Stream)
	data, _ := json.Marshal(map[string]string{"call": w.effect.Name, "key": key}) // Strings always have JSON.
	start := &callStart{expected: client.Expected(version), Event: client.Event{
		ID: id, Type: callStartedType, Source: callStartedSource, Subject: intent.Stream, Time: w.now().UTC(), Data: data, Unchecked: true,
		Extensions: []client.Attribute{{Name: journalAttribute, Value: w.core.encodeJournal(id, []byte(w.storedEffect()+"="+key))}},
	}}
	for _, a := range []client.Attribute{{Name: correlationAttribute, Value: intent.Cause.Correlation}, {Name: traceAttribute, Value: intent.Cause.TraceParent}} {
		if a.Value != "" {
			start.Extensions = append(start.Extensions, a)
		}
	}
	return start
}

// recordStart appends a start record, if there is one. The expected version decides the race with another release's event,
// which may give the call another key.
func (w *worker) recordStart(ctx context.Context, start *callStart) error {
	if start == nil {
		return nil
	}
	_, err := w.client.Stream(w.definition.Topic, start.Subject).Append(ctx, start.expected, start.Event)
	if _, isConflict := errors.AsType[*client.ConflictError](err); isConflict {
		return ErrUndecided
	} else if err != nil {
		return fmt.Errorf("the call waits until the log has recorded its key: %w", err)
	}
	return nil
}

func (w *worker) storedEffect() string {
	return w.definition.firstNames.effect(deploy.Call, w.effect.Name)
}

// unrecordedWriter returns "" for a NewCall, a KeyedByStream call and a plain Effect, whose keys do not depend on a fold.
func (w *worker) unrecordedWriter(tx *state.Tx, stream string) string {
	if !w.effect.ownIDs || w.effect.queueOf != nil {
		return ""
	}
	return unrecordedWriter(tx, stream, w.storedEffect())
}

const raiseVersionAdvice = "a fold or a condition has changed without a new version: raise SetStateVersion, and deploy again"

// unversionedCalls has a worker's owned streams whose calls wait for a new version.
type unversionedCalls struct {
	streams map[string]bool // used by the worker's goroutine only
	count   atomic.Int64    // the size of streams, for other goroutines
	since   atomic.Int64    // when the first of them began to wait, in Unix nanoseconds
}

// publish makes the current streams visible to addTo.
func (u *unversionedCalls) publish(now time.Time) {
	if u.count.Load() == 0 {
		u.since.Store(now.UnixNano())
	}
	u.count.Store(int64(len(u.streams)))
}

// addTo adds the calls, which the backlog lacks, to a status.
func (u *unversionedCalls) addTo(status *Status, effect string, now time.Time) {
	if count := u.count.Load(); count > 0 {
		status.PendingCalls += count
		status.PendingSeconds = max(status.PendingSeconds, now.Sub(time.Unix(0, u.since.Load())).Seconds())
		status.addDetail("%d calls of %s wait, because %s", count, effect, raiseVersionAdvice)
	}
}

// isUnversioned reports whether only a change of the code has started a call. Nothing has then checked that it is no repeat.
func (w *worker) isUnversioned(tx *state.Tx, stream string) bool {
	if w.unrecordedWriter(tx, stream) != byOwnFold {
		return false
	}
	if w.unversioned.streams[stream] = true; w.failures.allows(raiseVersionAdvice) {
		w.logger.Warn("calls for past events wait", "service", w.definition.Name, "effect", w.effect.Name, "stream", stream, "reason", raiseVersionAdvice)
	}
	return true
}
