package framework

import (
	"errors"
	"testing"
)

// A session that could not write its last changes does not switch to the rebuilt state.
func TestBesides(t *testing.T) {
	broken := errors.New("close: the disk is full")
	for name, c := range map[string]struct{ err, want error }{
		"the switch alone":     {errStateReplaced, nil},
		"nothing more":         {errors.Join(errors.Join(errStateReplaced, nil), nil), nil},
		"an error of closing":  {errors.Join(errStateReplaced, broken), broken},
		"an error of settling": {errors.Join(errors.Join(errStateReplaced, broken), nil), broken},
		"something else":       {broken, broken},
	} {
		if got := otherErrors(c.err, errStateReplaced); (got == nil) != (c.want == nil) || c.want != nil && !errors.Is(got, c.want) || errors.Is(got, errStateReplaced) {
			t.Errorf("%s: %v", name, got)
		}
	}
}
