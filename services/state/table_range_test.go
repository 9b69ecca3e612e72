package state

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// The streams are prefixes of each other, and the other table has rows without a key, with another part and without the text.
func TestKeysWithEqualsAScanOfEachKey(t *testing.T) {
	index, rows := NewTable[int]("index"), NewLocalTable[string]("rows")
	streams := []string{"a", "a\x00", "a\x00b", "ab", "b", "c", "é"}
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		pick := func(from ...string) string { return from[random.IntN(len(from))] }
		d, err := Open(Config{FS: MemoryFS(), Dir: "d"})
		if err != nil {
			t.Fatal(err)
		}
		for range 40 {
			tx, key := d.Begin(), []string{pick(streams...), pick("o", "p", "p", "pq"), pick("1", "2")}
			index.Put(tx, 0, pick("w", "x", "y"), pick(streams...))
			if rows.Put(tx, pick("plain", "a mark"), key...); random.IntN(5) == 0 {
				rows.Delete(tx, key...)
			}
			if err := tx.Commit(); err != nil {
				t.Fatal(err)
			}
		}
		tx, r := d.Begin(), Range{Prefix: []string{"x"}, After: []string{pick("", "", "a", "aa")}}
		want := slices.DeleteFunc(slices.Collect(index.Keys(tx, r)), func(key []string) bool {
			for _, row := range rows.Scan(tx, key[1], "p") {
				if row == "a mark" {
					return false
				}
			}
			return true
		})
		if got := slices.Collect(index.KeysWith(tx, r, rows, "p", "mark")); !slices.EqualFunc(got, want, slices.Equal) || tx.Err() != nil {
			t.Errorf("seed %d: got %q, want %q: %v", seed, got, want, tx.Err())
		}
		tx.Discard()
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	}
}
