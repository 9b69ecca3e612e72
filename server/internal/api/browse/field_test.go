package browse

import (
	"strings"
	"testing"

	"github.com/stela-db/stela/server/internal/events/subscription"
)

func TestFields(t *testing.T) {
	var e subscription.Event
	e.Key = []byte(`{"region":"eu"}`)
	e.Value = []byte(` {"id":9007199254740993,"total":12.50,"a.b":{"c":"x=\u00e9"},"items":[{"n":1},{"n":200}],"tags":["x",""],"note":null}`)
	for text, want := range map[string]bool{
		"id=9007199254740993": true, "id=9007199254740992": false, "total=12.5": true, "total=125e-1": true, "total=125": false, "total=-12.5": false,
		"a.b.c=x=é": true, "items.n=2e2": true, "items.n=2": false, "items.0.n=1": true, "items.1.n=1": false, "$.tags = x": true, `tags="x"`: true,
		"tags=": true, "id=": false, "note": true, "note=null": true, "not": false, "n": false, "@key.region=eu": true, "region=eu": false,
	} {
		field, err := ParseField(text)
		if err != nil || (Search{Field: field}).Filter()(&e) != want {
			t.Errorf("%s: want %t; error %v", text, want, err)
		}
	}
	for _, text := range []string{"=1", "a..b", "a.", "a>1", "a!=1", "a==1", "a[0]=1", "a=1 && b=2", "a=1||b=2", "a='x' AND b = 'y'", "a=1 or b>2", "a && b"} {
		if _, err := ParseField(text); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}

func TestFieldMatchesOrNamesTheMistake(t *testing.T) {
	var e subscription.Event
	e.Value = []byte("\ufeff" + `{"id":"T9","n":42,"paid":true,"at":"2026-12-23T04:26:40.12Z","clock":"04:26:40","url":"/?a=1&b=2","rule":"x && b=2","word":"'tis'"}`)
	for hint, texts := range map[string][]string{
		"": {
			"at=2026-12-23T04:26:40.120Z", "at=2026-12-23T05:26:40.12+01:00", "at=2026-12-23T05:26:40.12 0100", "at='2026-12-23 04:26:40.120'", "clock=04:26:40.000",
			"id='T9'", "id=“T9”", " id= T9 ", `"id"="\u00549"`, "n='42'", "paid=True", "url=/?a=1&b=2", "rule='x && b=2'", "word='tis'",
		},
		`such as "2026-12-23T04:26:40.12Z"`: {"at=2026-12-23T04:26:40.121Z", "at=2026-12-23"},
		`such as "T9"`:                      {"id=t9", "id=T*", "id=T9,n=42"},
		"such as 42":                        {`n="42"`},
		"has a field named":                 {"id:T9", "value.id=T9"},
	} {
		for _, text := range texts {
			field, err := ParseField(text)
			if err != nil {
				t.Fatalf("%s: %v", text, err)
			}
			found := Search{Field: field}.Filter()(&e)
			if got := field.Hint(); found != (hint == "") || found != (got == "") || !strings.Contains(got, hint) {
				t.Errorf("%s: found %t with the hint %q, want %q", text, found, got, hint)
			}
		}
	}
}
