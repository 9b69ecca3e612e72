package browse

import (
	"testing"

	"github.com/stela-db/stela/server/subscription"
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
	for _, text := range []string{"=1", "a..b", "a.", "a>1", "a!=1", "a==1", "a[0]=1"} {
		if _, err := ParseField(text); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}
