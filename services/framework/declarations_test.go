package framework

import "testing"

func TestMissingField(t *testing.T) {
	for now, want := range map[string]string{".seat string": "", ".Seat.Row string": "", ".Seat[] int": "", ".Seats int": "Seat", ".At.Seat int": "Seat"} {
		if got := missingField([]string{".Seat RawMessage"}, []string{now}); got != want {
			t.Errorf("%s: got %q, want %q", now, got, want)
		}
	}
}
