package registry

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// Versions come and go, share ids, and give an id another text, as those of other registries may.
func TestHoldersFollowTheIDs(t *testing.T) {
	random, s := rand.New(rand.NewPCG(1, 2)), newState([16]byte{})
	texts := []string{"a", "b", "ab", "abc"}
	for step := range 2000 {
		subject, number, text := texts[random.IntN(2)], 1+random.Int32N(4), texts[random.IntN(4)]
		switch random.IntN(4) {
		case 0:
			s.drop(subject, number)
		case 1:
			s.deleteSoftly(subject, number)
		default:
			c := content{Text: text}
			s.put(&version{schema: &schema{content: c, id: 1 + random.Int32N(8), guid: c.digest()}, subject: subject, number: number})
		}
		var want []*version
		for id := range int32(9) {
			if v := last(s.uses(id)); v != nil && strings.Contains(v.Text, "ab") {
				want = append(want, v)
			}
		}
		got := s.holders([]string{"a", "b"})
		if slices.SortFunc(got, func(a, b *version) int { return int(a.id - b.id) }); !slices.Equal(got, want) {
			t.Fatalf("step %d: the holders are %v, not %v", step, got, want)
		}
	}
}
