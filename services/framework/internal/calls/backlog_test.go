package calls

import (
	"slices"
	"strconv"
	"testing"
)

// Under a rate limit, a call would otherwise wait for all that were started just after it.
func TestStreamsAreLookedAtInTheOrderOfTheirChanges(t *testing.T) {
	b := newBacklog(0, 0)
	var want []string
	for i := range 50 {
		want = append(want, strconv.Itoa(50-i))
		b.touch([]string{want[i], want[0]})
	}
	if got := b.takeTouched(); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
