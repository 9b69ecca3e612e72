package outbox

import (
	"testing"

	"github.com/stela-db/stela/services/internal/fastjson"
)

// Version 0.7 parks a record whose changes have an unknown operation.
func TestNotesAreNoChangesToEarlierReleases(t *testing.T) {
	note := Note{Effect: "call:charge", Key: "k", State: Responded, Response: []byte("null")}
	value, err := Encode([]Change{note.Change()})
	if err != nil {
		t.Fatal(err)
	}
	var earlier struct {
		Changes []Change `json:"changes"`
	}
	if err := fastjson.Unmarshal(value, &earlier); err != nil || len(earlier.Changes) != 0 {
		t.Errorf("%s has the changes %+v: %v", value, earlier.Changes, err)
	}
	if changes, err := Decode(value); err != nil || len(changes) != 1 || changes[0].Key != "k" || !changes[0].Note.HasResponse() {
		t.Errorf("%s is read as %+v: %v", value, changes, err)
	}
}
