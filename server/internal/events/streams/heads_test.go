package streams

import (
	"strconv"
	"testing"
)

// TestHeads has many more streams than slots, in rounds in which each version is the next.
func TestHeads(t *testing.T) {
	const streams = 3 * headSlots
	h := NewHeads(nil)
	if err := h.Check(); err != nil || h.slots != nil {
		t.Fatalf("room was taken before the first stream: %v", err)
	}
	h.Add(7, nil, 0) // BeginRound drops it.
	hashes := make([]uint64, streams)
	for i := range hashes {
		hashes[i] = h.hash(7, []byte(strconv.Itoa(i)))
	}
	for round := uint64(1); round <= 3; round++ {
		h.BeginRound(round)
		remembered := 0
		for i, hash := range hashes {
			if version, known, fresh := h.get(hash); known {
				remembered++
				if version != int64(round)-2 || fresh {
					t.Fatalf("round %d, stream %d: at version %d, of this round: %t", round, i, version, fresh)
				}
			}
			h.set(hash, int64(round)-1)
		}
		if round > 1 && remembered == 0 {
			t.Errorf("round %d: no stream is remembered", round)
		}
		for i, hash := range hashes { // what this round brought is not in the index yet
			if version, _, fresh := h.get(hash); !fresh || version != int64(round)-1 {
				t.Fatalf("round %d, stream %d: version %d, of this round: %t", round, i, version, fresh)
			}
		}
	}
	h.Clear()
	if _, known, _ := h.get(hashes[0]); known {
		t.Error("a stream is known after Clear")
	}
}
