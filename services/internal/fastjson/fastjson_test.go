package fastjson

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"testing"
	"time"
)

type part struct {
	Count int64 `json:"count,omitempty"`
	Text  string
}

type sample struct {
	part
	Next  *sample         `json:"next,omitempty"`
	At    time.Time       `json:"at,omitzero"`
	Raw   json.RawMessage `json:"raw,omitempty"`
	Bytes []byte          `json:"bytes"`
	Parts []part          `json:"parts"`
	Map   map[string]int8 `json:"map,omitempty"`
	Float float64         `json:"float"`
	Any   any             `json:"any"`
}

// FuzzSameAsStandard compares values, bytes and errors with those of encoding/json.
func FuzzSameAsStandard(f *testing.F) {
	for _, seed := range []string{
		`{"count":3,"text":"<a>\u2028\b\f","next":{"parts":[{"COUNT":1},null]},"at":"2020-01-02T03:04:05.6Z"}`,
		`{"raw": {"a" : "<"},"bytes":"AAE=","map":{"b":1,"a":2,"a!":3,"a<":4},"float":1e-7,"any":[1,{"x":null}]}`,
		`{"count":9223372036854775808}`, `{"count":1.0}`, `{"count":01}`, `{"map":{"a":128}}`, `{"unknown":[1,]}`,
		"{\"text\":\"\xff\\ud800\"}", "{\"text\":\"\n\"}", "{}\x00", `{} {}`, `null`, ``,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var got, want sample
		gotErr, wantErr := Unmarshal(data, &got), json.Unmarshal(data, &want)
		if fmt.Sprint(gotErr) != fmt.Sprint(wantErr) || wantErr == nil && !reflect.DeepEqual(got, want) {
			t.Fatalf("%q: got %+v, %v; want %+v, %v", data, got, gotErr, want, wantErr)
		}
		for _, value := range []any{want, &want, string(data)} {
			got, gotErr := Marshal(value)
			want, wantErr := json.Marshal(value)
			if !bytes.Equal(got, want) || fmt.Sprint(gotErr) != fmt.Sprint(wantErr) {
				t.Fatalf("got %s, %v; want %s, %v", got, gotErr, want, wantErr)
			}
		}
	})
}
