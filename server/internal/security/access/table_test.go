package access

import (
	"maps"
	"math/rand/v2"
	"testing"
)

// Copies of a table must keep their entries while the original grows and shrinks.
func TestTableIsLikeAMap(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var current table[int, int]
	model, copies := map[int]int{}, map[table[int, int]]map[int]int{}
	const keys, steps = 500, 6000
	for step := range steps + keys {
		key := random.IntN(keys)
		if step >= steps {
			key = step - steps
		}
		if step < steps && random.IntN(3) > 0 {
			current.set(key, step)
			model[key] = step
		} else {
			current.remove(key)
			delete(model, key)
		}
		if step%100 == 99 {
			copies[current] = maps.Clone(model)
		}
	}
	for copied, want := range copies {
		if copied.count != len(want) || !maps.Equal(maps.Collect(copied.all), want) {
			t.Fatalf("a copy has %d entries, want %d", copied.count, len(want))
		}
		for key := range keys {
			value, found := copied.lookup(key)
			if wanted, exists := want[key]; value != wanted || found != exists {
				t.Fatalf("key %d has %d, %v", key, value, found)
			}
		}
	}
	if current.root != nil {
		t.Error("the empty table keeps nodes")
	}
}
