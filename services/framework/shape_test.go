package framework

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"

	"github.com/stela-db/stela/client/personal"
)

// The expected text is what 0.7.0 has stored. With another one, a service would see a changed type after the upgrade.
func TestShapeOfLibraryTypesIsStable(t *testing.T) {
	type order struct {
		Note    json.RawMessage
		Address personal.Value[json.RawMessage]
		Total   json.Number
		Placed  time.Time
	}
	const want = ".Note RawMessage,.Address Value[encoding/json.RawMessage],.Total string,.Placed Time"
	if got := describeType(reflect.TypeFor[order]()); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
