package framework

import (
	"fmt"
	"testing"
	"time"

	"github.com/stela-db/stela/services/event"
)

// A record without an id is identified by its position, which a recreated topic uses again.
func TestCausesInARecreatedTopic(t *testing.T) {
	c := &Core{definition: Definition{Inputs: []string{"payments"}}}
	for id, wantSame := range map[string]bool{event.ExternalID("payments", 0, 0): false, "the writer's id": true} {
		in := Input{Topic: "payments", Stream: "a", ID: id, Time: time.UnixMilli(1), Value: []byte("10")}
		later, other := in, in
		later.Time, other.Value = time.UnixMilli(2), []byte("1")
		first, _ := c.causeOf("a", &in)
		for _, next := range []Input{later, other} {
			if cause, _ := c.causeOf("a", &next); (cause == first) != wantSame {
				t.Errorf("id %q: causes %+v and %+v, want the same: %t", id, first, cause, wantSame)
			}
		}
	}
}

// The ids are in the log, so they must stay those of earlier releases.
func TestUntrustedIDsAreStable(t *testing.T) {
	for _, text := range []string{"", "/a b-1", `"`, `\`, "\n", "\x7f", "é\u200b", "\xff"} {
		if untrustedID(&event.StoredEvent{Topic: "t", Stream: "s", Source: text}, text) != event.StepID("t", fmt.Sprintf("%q %q", text, text), "s") {
			t.Errorf("the id for %q has changed", text)
		}
	}
}
