package frameworktest

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/internal/commandline"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
)

// Start is the time at which a case starts.
var Start = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// A Case is one test of a component. Its methods end the test at the first unmet expectation.
type Case struct {
	t         testing.TB
	component framework.Component
	keys      *personal.Keys
	runs      []*run
	now       time.Time
	steps     int
	// unchecked is the error of the last step, until ThenFails expects it.
	unchecked error
}

// For starts a case with an empty log, at the time Start.
func For(t testing.TB, component framework.Component) *Case {
	t.Helper()
	c := &Case{t: t, component: component, now: Start, keys: personal.NewTestKeys()}
	definition := component.Definition()
	c.must(definition.Validate())
	for _, mode := range []mode{plain, twice, lost} {
		r := &run{mode: mode, definition: definition.WithKeys(c.keys), next: map[string]int64{}}
		c.must(r.rebuild())
		t.Cleanup(func() {
			if err := r.core.Database().Close(); err != nil {
				t.Error(err)
			}
		})
		c.runs = append(c.runs, r)
	}
	t.Cleanup(func() {
		if c.unchecked != nil && !t.Failed() {
			t.Errorf("the last step failed: %v", c.unchecked)
		}
	})
	return c
}

// At sets the clock without firing timers, as after an outage. The timers of a stream that are due by then fire with
// its next command or event, and before it. Then expects their events too.
func (c *Case) At(now time.Time) *Case {
	c.now = now
	return c
}

// Given puts events into a stream of the entity, without a decision. Give a read model its events
// with WhenEvent. Only a decision starts a call or a timer, so use When for those.
func (c *Case) Given(stream string, events ...any) *Case {
	c.t.Helper()
	var drafts []client.Event
	for i, value := range events {
		data, name := c.eventOf(value), new(c.component.Definition()).StoredName()
		draft, err := framework.Encode(&event.StoredEvent{
			ID: fmt.Sprintf("given-%d-%d", c.steps, i), Type: data.EventType(), Source: event.Source(name),
			Stream: stream, Time: c.now,
		})
		c.must(err)
		draft.Data = c.encrypt(stream, value)
		drafts = append(drafts, draft)
	}
	c.step(func(r *run) error { return r.append(stream, drafts) })
	c.must(c.unchecked)
	return c
}

// When sends a command with a new id. The body is encoded as JSON, unless it is a []byte.
func (c *Case) When(stream, command string, body any) *Case {
	c.t.Helper()
	in, err := c.component.NewCommand(command, stream, "command-"+strconv.Itoa(c.steps), c.encode(body))
	return c.step(func(r *run) error {
		if err != nil {
			return err
		}
		return r.submit(framework.Input{StoredEvent: in}, c.now)
	})
}

// WhenEvent delivers an event of another topic. The type "" is a record without headers. The data
// is encoded as JSON with its personal fields encrypted, unless it is a []byte. In a trusted topic,
// an event with a type comes from the topic's writer.
func (c *Case) WhenEvent(topic, key, eventType string, data any) *Case {
	c.t.Helper()
	record := client.Record{Topic: topic, Key: []byte(key), Value: c.encrypt(key, data), Time: c.now}
	record.Headers = inputHeaders(eventType, c.runs[0].definition.Decoders[topic].Writer, "event-"+strconv.Itoa(c.steps), c.now)
	return c.WhenRecord(record)
}

// WhenRecord delivers a record with exactly these headers, such as one of a foreign writer.
func (c *Case) WhenRecord(record client.Record) *Case {
	c.t.Helper()
	return c.step(func(r *run) error { return r.deliver(record, c.now) })
}

// WhenTimePasses advances the clock, and fires each timer on the way once, at its due time. It also gives up
// the calls whose Effect.GiveUpAfter passes.
func (c *Case) WhenTimePasses(d time.Duration) *Case {
	c.t.Helper()
	from := c.now
	c.now = c.now.Add(d)
	return c.step(func(r *run) error { return r.fireTimers(from, c.now) })
}

// WhenCalled makes the external calls that are pending, and decides on their responses. Calls that
// those decisions start stay pending. The function that sends a call runs several times with the
// same key, as it may in production. If it returns an error of framework.Permanent, the handler of
// framework.OnFailure decides. Any other error fails the step.
func (c *Case) WhenCalled() *Case {
	c.t.Helper()
	return c.step(func(r *run) error { return r.call(c.t.Context(), c.now) })
}

// WhenForgotten erases a person's key. That person's values then equal personal.Forgotten.
func (c *Case) WhenForgotten(person string) *Case {
	c.t.Helper()
	err := c.keys.Forget(c.t.Context(), person, nil)
	return c.step(func(*run) error { return err })
}

// Then expects that the last step appended exactly these events, and refused nothing. It compares
// personal values by their plaintext, as ThenState does.
func (c *Case) Then(events ...any) *Case {
	c.t.Helper()
	c.must(c.unchecked)
	var want []string
	for _, value := range events {
		want = append(want, c.eventOf(value).EventType()+" "+string(c.encode(value)))
	}
	for _, r := range c.runs {
		got := *r
		got.appended = c.decrypt(r.appended, events)
		if len(r.refusals) > 0 || !slices.Equal(got.appended, want) {
			c.t.Fatalf("%s: got %s, want events %v", r.mode, got.outcome(), want)
		}
	}
	return c
}

// ThenReturned expects the result that the last command passed to Decider.Return, compared as JSON.
func (c *Case) ThenReturned(result any) *Case {
	c.t.Helper()
	c.must(c.unchecked)
	want := c.encode(result)
	for _, r := range c.runs {
		if r.returned != string(commandline.AppendEscapedJSON(nil, want)) {
			c.t.Fatalf("%s: got the result %q with %s, want %s", r.mode, r.returned, r.outcome(), want)
		}
	}
	return c
}

// ThenRefused expects that the last step was refused for this reason.
func (c *Case) ThenRefused(reason string) *Case {
	c.t.Helper()
	c.must(c.unchecked)
	for _, r := range c.runs {
		if r.ownEvents > 0 || !slices.Equal(r.refusals, []string{reason}) {
			c.t.Fatalf("%s: got %s, want the refusal %q", r.mode, r.outcome(), reason)
		}
	}
	return c
}

// ThenFails expects that the last step failed with an error that contains text. A service fails
// such a command, parks such an event, and retries such a timer, call or handler of a response.
func (c *Case) ThenFails(text string) *Case {
	c.t.Helper()
	c.unchecked = nil
	for _, r := range c.runs {
		if r.err == nil || !strings.Contains(r.err.Error(), text) {
			c.t.Fatalf("%s: got %s, want an error with %q", r.mode, r.outcome(), text)
		}
	}
	return c
}

// ThenState expects the state of a stream, or a row of a read model, compared as JSON. A want of
// nil expects that there is none.
func (c *Case) ThenState(stream string, want any) *Case {
	c.t.Helper()
	c.must(c.unchecked)
	tx := c.runs[0].core.Database().Begin()
	defer tx.Discard()
	got, found := c.component.State(tx, stream)
	c.must(tx.Err())
	if !found {
		got = nil
	}
	c.must(c.keys.Open(c.t.Context(), &got))
	if got, want := string(c.encode(got)), string(c.encode(want)); got != want {
		c.t.Fatalf("state of %s is %s, want %s", stream, got, want)
	}
	return c
}

// step takes one step in all runs, and compares their states.
func (c *Case) step(do func(*run) error) *Case {
	c.t.Helper()
	c.must(c.unchecked)
	c.steps++
	for _, r := range c.runs {
		r.appended, r.refusals, r.ownEvents, r.returned = nil, nil, 0, ""
		if r.err = do(r); r.err != nil && c.unchecked == nil {
			c.unchecked = fmt.Errorf("%s: %w", r.mode, r.err)
		}
		err := r.disturb(c.now)
		if err == nil {
			err = r.compare(c.runs[0])
		}
		if err != nil {
			c.t.Fatalf("%s: %v", r.mode, err)
		}
	}
	return c
}

func (c *Case) eventOf(value any) event.Event {
	c.t.Helper()
	entity, ok := c.component.(interface {
		EventOf(value any) (event.Event, error)
	})
	if !ok {
		c.t.Fatal("a read model has no events of its own: use WhenEvent and ThenState")
	}
	e, err := entity.EventOf(value)
	c.must(err)
	return e
}

func (c *Case) encode(value any) []byte {
	c.t.Helper()
	data, err := plainJSON(value)
	c.must(err)
	return data
}

// encrypt is like encode, but returns a value as the log stores it.
func (c *Case) encrypt(stream string, value any) []byte {
	c.t.Helper()
	data, err := storedJSON(c.t.Context(), c.keys, stream, value)
	c.must(err)
	return data
}

// decrypt returns the appended events with the plaintext of those that have the expected type.
func (c *Case) decrypt(appended []string, expected []any) []string {
	c.t.Helper()
	appended = slices.Clone(appended)
	for i := range min(len(appended), len(expected)) {
		prefix := c.eventOf(expected[i]).EventType() + " "
		if data, found := strings.CutPrefix(appended[i], prefix); found {
			value := reflect.New(reflect.TypeOf(expected[i]))
			c.must(c.keys.Unmarshal(c.t.Context(), []byte(data), value.Interface()))
			appended[i] = prefix + string(c.encode(value.Elem().Interface()))
		}
	}
	return appended
}

func (c *Case) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("%v", err)
	}
}
