package jsonmembers

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/client/personal"
)

type (
	line struct {
		SKU  string `json:"sku"`
		Note string `json:"note,omitempty"`
	}
	base  struct{ ID, Cents string }
	Extra struct{ Rare int }
	order struct {
		base
		*Extra
		Cents   int
		Lines   []line
		ByName  map[string]line `json:",omitzero"`
		Gift    *line
		Next    *order
		At      time.Time
		Mail    personal.Value[string] `json:",omitzero" personal:"stream"`
		Ignored int                    `json:"-"`
	}
)

func TestMissing(t *testing.T) {
	layout := Of(reflect.TypeFor[order]())
	const rest = `"id":"1","at":"2026-01-01T00:00:00Z"`
	for data, want := range map[string]string{
		`{"cents":0,"Lines":null,` + rest + `}`:                           "",
		`{"\u0063ents":0,"lines":[],"gift":null,` + rest + `}`:            "",
		`{"amount_cents":1,"lines":[],` + rest + `}`:                      "Cents",
		`{"cents":null,"lines":[],` + rest + `}`:                          "Cents",
		`{"x":{"cents":[1,"}"]},"lines":[],` + rest + `}`:                 "Cents",
		`{"cents":1,"lines":[{"sku":"\""},{},{"note":""}],` + rest + `}`:  "Lines[].sku",
		`{"cents":1,"lines":[],"gift":{},"byName":{"a":{}},` + rest + `}`: "Gift.sku ByName{}.sku",
		`{"cents":1,"lines":[],"next":{"cents":1,` + rest + `},"id":""}`:  "Next.Lines At",
		`null`: "ID Cents Lines At",
		``:     "ID Cents Lines At",
	} {
		if missing, _ := layout.Missing([]byte(data)); strings.Join(missing, " ") != want {
			t.Errorf("%s lacks %q, want %q", data, missing, want)
		}
	}
	if got := strings.Join(layout.Required(), " "); got != "ID Cents Lines Lines[].sku ByName{}.sku Gift.sku At" {
		t.Errorf("required: %s", got)
	}
	if got := strings.Join(layout.Pointers(), " "); got != "Rare Gift Next" {
		t.Errorf("pointers: %s", got)
	}
}

func TestWritten(t *testing.T) {
	type request struct {
		*Extra
		Lines []line    `json:",omitempty"`
		Gift  *line     `json:"gift"`
		At    time.Time `json:",omitempty"` //nolint:modernize // Users write this tag, although it has no effect.
		Until time.Time `json:",omitzero"`
		Left  *line     `json:",omitempty"`
	}
	if got := strings.Join(Of(reflect.TypeFor[request]()).Written(), " "); got != "Lines[].sku gift gift.sku At Left.sku" {
		t.Errorf("got %s", got)
	}
}

func TestDigest(t *testing.T) {
	layout, seen := Of(reflect.TypeFor[order]()), map[string]string{}
	for _, equal := range [][]string{
		{``, `{}`, ` { } `},
		{`{"a":100,"b":["<é\n"]}`, `{ "b": ["\u003c\u00e9\u000a"], "\u0061": 1.00E+2 }`},
		{`{"a":-100,"b":["<é\n"]}`},
		{`{"a":"100","b":["<é\n"]}`},
		{`{"emailOptIn":false}`},
		{`{"smsOptIn":false}`},
		{`{"stock":{"a":0}}`},
		{`{"stock":{"b":0}}`},
		{`0`, `-0.0`},
		{`0.05`, `5e-2`},
		{`9007199254740992`},
		{`9007199254740993`},
		{`[1,2]`},
		{`[2,1]`},
		{`["a","b"]`},
		{`["a\",\"b"]`},
		{`{"mail":"ada@","cents":1}`, `{"mail":"bob@","cents":1}`, `{"cents":1,"mail":{"$personal":{"data":"x"}}}`},
		{`{"mail":"ada@","cents":2}`},
		{`{"next":{"mail":"ada@"}}`, `{"next":{"mail":"bob@"}}`},
		{`{"x":[{"$personal":{"data":"x"}}]}`, `{"x":[{"$personal":{"data":"y"}}]}`, `{"x":[{"$forgotten":true}]}`},
		{`no json`},
		{`no  json`},
	} {
		want := layout.Digest("t", []byte(equal[0]))
		if other, taken := seen[want]; taken || want == layout.Digest("u", []byte(equal[0])) {
			t.Errorf("%s has the digest of %s, or of another type", equal[0], other)
		}
		seen[want] = equal[0]
		for _, data := range equal {
			hidden := layout.Hide([]byte(data))
			if layout.Digest("t", []byte(data)) != want || (*Layout)(nil).Digest("t", hidden) != want || strings.Contains(string(hidden), "@") {
				t.Errorf("%s, hidden as %s, differs from %s", data, hidden, equal[0])
			}
		}
	}
	// The log has digests, so they must stay those of earlier releases.
	if got := layout.Digest("t", []byte(`{"b":[1.5,"x",true,null],"a":{}}`)); got != "RMTTrVQIB7ka" {
		t.Errorf("the digest has changed to %s", got)
	}
}

func TestWithoutZeros(t *testing.T) {
	type body struct {
		Count int
		Name  string
		Is    bool
		List  []int
		At    time.Time
		Inner struct{ Floor int }
		Limit *int
		Stock map[string]int
		Any   any
		Raw   json.RawMessage
	}
	layout := Of(reflect.TypeFor[body]())
	zeros := `{"Count":0,"Name":"","Is":false,"List":null,"At":"0001-01-01T00:00:00Z","Inner":{"Floor":0},"Limit":null,"Stock":null,"Any":null}`
	if got := layout.WithoutZeros([]byte(zeros)); string(got) != "{}" {
		t.Errorf("got %s", got)
	}
	for _, kept := range []string{
		`{"Is":true}`, `{"List":[]}`, `{"List":[0]}`, `{"Limit":0}`, `{"Stock":{}}`, `{"Stock":{"a":0}}`, `{"Any":0}`, `{"Any":{"a":0}}`, `{"Raw":null}`, `{"other":0}`,
	} {
		if got := layout.WithoutZeros([]byte(kept)); string(got) != kept {
			t.Errorf("%s has become %s", kept, got)
		}
	}
}

func FuzzHide(f *testing.F) {
	f.Add([]byte(`{"lines":[{"sku":"a\\"}],"b":-1.50e3,"mail":{"x":[]}}`))
	layout := Of(reflect.TypeFor[order]())
	f.Fuzz(func(t *testing.T, data []byte) {
		layout.Missing(data)
		if hidden := layout.Hide(data); json.Valid(data) && (!json.Valid(hidden) || string(layout.Hide(hidden)) != string(hidden)) {
			t.Errorf("%q becomes %q, and then %q", data, hidden, layout.Hide(hidden))
		}
	})
}
