package httpapi

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// FuzzAppendJSON parses arbitrary bodies. An event that is accepted must be the same after it was read and
// appended again.
func FuzzAppendJSON(f *testing.F) {
	f.Add([]byte(oneEvent))
	f.Add([]byte(` [ {"specversion":"1.0","id":"\u0041","type":"t","source":"s","data_base64":"AAEC","n":-1.5e3,"t":true,"u":null} ] `))
	f.Add([]byte(`[{"specversion":"1.0","id":"a","type":"t","source":"s","datacontenttype":"text/plain","data":"\ud83d\ude00\n"},{}]`))
	f.Add([]byte(`[{"specversion":"1.0","id":"a","type":"t","source":"s","data":[[[{"x":"]}\\\""}]]]}]`))
	f.Add([]byte(`[[[[[[[[`))
	f.Add([]byte(`[{"a":"\`))
	f.Add([]byte(``))
	f.Fuzz(func(t *testing.T, body []byte) {
		if len(body) > 64<<10 {
			return
		}
		events, err := parseEvents(body, false)
		if err != nil {
			return
		}
		again := []byte{'['}
		for i := range events {
			stored := broker.StreamEvent{
				Version: int64(i), Headers: append([]record.Header{{Key: []byte("ce_id"), Value: []byte(events[i].ID)}}, events[i].Headers...),
				Value: events[i].Value,
			}
			if i > 0 {
				again = append(again, ',')
			}
			again = appendEvent(again, "t", &stored)
		}
		again = append(again, ']')
		if !json.Valid(again) {
			t.Fatalf("not json: %s", again)
		}
		read, err := parseEvents(again, false)
		if err != nil {
			// After decoding, a text may be longer than its limit, and a value that was text may be deeply
			// nested JSON.
			if strings.Contains(err.Error(), "limit") || strings.Contains(err.Error(), "deeper") || strings.Contains(err.Error(), "number at byte") {
				return
			}
			t.Fatalf("%v in what was read: %s", err, again)
		}
		for i := range events {
			a, b := events[i], read[i]
			if a.ID != b.ID || !bytes.Equal(a.Value, b.Value) || (a.Value == nil) != (b.Value == nil) {
				t.Fatalf("event %d: %q %q became %q %q", i, a.ID, a.Value, b.ID, b.Value)
			}
			for _, header := range a.Headers {
				if !slices.ContainsFunc(b.Headers, func(h record.Header) bool {
					return bytes.Equal(h.Key, header.Key) && bytes.Equal(h.Value, header.Value)
				}) {
					t.Fatalf("event %d lost header %s: %q", i, header.Key, header.Value)
				}
			}
		}
	})
}

// elements and members return the same as encoding/json for any valid JSON.
func FuzzJSONWalk(f *testing.F) {
	f.Add([]byte(`{"a":[1,2,{"b":"c\"]"}],"d":true , "e" : -1.5e10}`))
	f.Add([]byte(`[ "a" , null,{},[] ]`))
	f.Fuzz(func(t *testing.T, text []byte) {
		if checkJSON(text) != nil {
			return
		}
		switch text[skipSpace(text, 0)] {
		case '[':
			var want []json.RawMessage
			if err := json.Unmarshal(text, &want); err != nil {
				t.Fatal(err)
			}
			i := 0
			for element := range elements(text) {
				if i >= len(want) || !bytes.Equal(element, want[i]) {
					t.Fatalf("element %d is %q of %q", i, element, text)
				}
				i++
			}
			if i != len(want) {
				t.Fatalf("%d elements, wanted %d, of %q", i, len(want), text)
			}
		case '{':
			var want map[string]json.RawMessage
			if err := json.Unmarshal(text, &want); err != nil {
				t.Fatal(err)
			}
			got := map[string][]byte{}
			for quoted, value := range objectMembers(text) {
				got[unquote(quoted)] = value
			}
			for name, value := range want {
				if !bytes.Equal(got[name], value) {
					t.Fatalf("member %q is %q, wanted %q", name, got[name], value)
				}
			}
		}
	})
}

// A body that parses names a stream for each event, and has a condition if it says so.
func FuzzAtomicAppend(f *testing.F) {
	f.Add([]byte(`{"events":[{"specversion":"1.0","id":"a","type":"t","source":"s","partitionkey":"k"}],"expected":{"k":"none","l":3}}`))
	f.Add([]byte(` { "events" : [ ] , "condition" : {"failIfEventsMatch":{"items":[{"types":["a"],"tags":["b"]}]},"after":"x"} } `))
	f.Fuzz(func(t *testing.T, body []byte) {
		request, _, err := parseAtomic(body)
		var sent map[string]any
		if err != nil || json.Unmarshal(body, &sent) != nil {
			return
		}
		if sent["condition"] != nil && request.FailIf == nil || slices.ContainsFunc(request.Events, func(e eventstore.Event) bool { return len(e.Key) == 0 }) {
			t.Errorf("parsed as %+v", request)
		}
	})
}
