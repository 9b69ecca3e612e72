package client

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// The loop over the fields also fails for a new field that the comparison lacks.
func TestLentHistoryHidesEveryChangeFromTheNextCommand(t *testing.T) {
	original := func() Event {
		return Event{
			ID: "i", Type: "t", Source: "s", Subject: "u", Time: time.Unix(1, 0), ContentType: "c", Extensions: []Attribute{{"n", "1"}},
			Data: []byte("1"), Version: 1, Offset: 1, Record: []byte("r"), Format: FormatText, Typed: []string{"n"}, Unchecked: true,
		}
	}
	history := []Event{original()}
	lent := lend(history, nil)
	for i := range reflect.TypeFor[Event]().NumField() {
		field := reflect.ValueOf(&lent[0]).Elem().Field(i)
		if field.IsZero() {
			t.Fatalf("the sample lacks field %d", i)
		}
		if field.Kind() == reflect.Slice {
			field = field.Index(0)
		}
		field.SetZero()
		if lent = lend(history, lent); !reflect.DeepEqual(lent, []Event{original()}) {
			t.Errorf("after a change of field %d: %+v", i, lent)
		}
	}
}

// The events of a lent history are neighbors in memory, which neither a command nor the next one may notice.
func TestLentHistoryEqualsSeparateCopies(t *testing.T) {
	data := rapid.SampledFrom([][]byte{nil, {}, []byte("1"), []byte("234")})
	extensions := rapid.SampledFrom([][]Attribute{nil, {{"a", "1"}}, {{"a", "2"}, {"b", "3"}}})
	changes := rapid.SampledFrom([]func([]Event, int){
		func(h []Event, i int) { h[i].Data = append(h[i].Data, 'x') },
		func(h []Event, i int) { h[i].Extensions = append(h[i].Extensions, Attribute{"x", "x"}) },
		func(h []Event, i int) { clear(h[i].Data) },
		func(h []Event, i int) { slices.Reverse(h[i].Extensions) },
		func(h []Event, i int) { slices.Reverse(h[i:]) },
		func(h []Event, i int) { h[0] = h[i] },
	})
	rapid.Check(t, func(t *rapid.T) {
		var originals, history, lent []Event
		for range 5 {
			for range rapid.IntRange(1, 3).Draw(t, "new events") {
				originals = append(originals, Event{Version: int64(len(originals)), Data: data.Draw(t, "data"), Extensions: extensions.Draw(t, "extensions")})
			}
			history = appendCopies(history, originals[len(history):])
			lent = lend(history, lent)
			want := slices.Clone(originals)
			for i, e := range want {
				want[i].Data, want[i].Extensions = slices.Clone(e.Data), slices.Clone(e.Extensions)
			}
			for range rapid.IntRange(1, 3).Draw(t, "changes") {
				change, i := changes.Draw(t, "change"), rapid.IntRange(0, len(want)-1).Draw(t, "event")
				change(lent, i)
				if change(want, i); !reflect.DeepEqual(lent, want) {
					t.Fatalf("got %+v\nwant %+v", lent, want)
				}
			}
		}
	})
}
