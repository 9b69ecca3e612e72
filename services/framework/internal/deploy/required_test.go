package deploy

import "testing"

func TestEventLacksAMember(t *testing.T) {
	e := Event{Members: Members{".id string", ".Lines[].sku string", ".extra{} int", ".raw RawMessage", ".to.city string omitempty"}}
	for name, want := range map[string]bool{
		"currency": true, "lines[].count": true, "to.zip": true,
		"ID": false, "lines": false, "lines[].SKU": false, "to.city": false,
		// The writer's type does not say what a map or raw JSON has, and a missing object is reported under its own name.
		"extra.tip": false, "raw.tip": false, "from.city": false,
	} {
		if got := e.lacks(name); got != want {
			t.Errorf("%s: got %t", name, got)
		}
	}
	for _, unknown := range []Event{{}, {Members: Members{"{} int"}}, {Members: e.Members, Custom: true}, {Members: e.Members, Becomes: "v2"}} {
		if unknown.lacks("currency") {
			t.Errorf("%+v is said to lack the member", unknown)
		}
	}
}
