package kafka

import (
	"testing"

	"github.com/stela-db/stela/internal/frame"
)

// Batches never overlap, their frames live as long as they do, and what they take was counted.
func TestBatchMemory(t *testing.T) {
	for name, sizes := range map[string][]int{
		"one":        {1000},
		"many":       {1000, 1000, 1000, 70, 4000, 4000, 4000, 4000, 1000, 2000},
		"also large": {1000, 100_000, 70, 70, maxSharedBatch + 1, 3000, 3000},
	} {
		t.Run(name, func(t *testing.T) {
			pool, m := frame.NewPool(0), batchMemory{}
			left := 0
			for _, size := range sizes {
				left += size
			}
			type batch struct {
				bytes []byte
				frame *frame.Frame
			}
			var batches []batch
			frames, counted := map[*frame.Frame]bool{}, int64(0)
			for i, size := range sizes {
				counted += m.cost(size, left)
				b, f := m.get(pool, size, left)
				if len(b) != size || cap(b) != size {
					t.Fatalf("batch %d: %d bytes, capacity %d, want %d", i, len(b), cap(b), size)
				}
				for j := range b {
					b[j] = byte(i)
				}
				batches = append(batches, batch{b, f})
				frames[f] = true
				left -= size
			}
			m.release()
			memory := int64(0)
			for f := range frames {
				memory += int64(f.Memory())
			}
			if counted > memory || counted < memory/2 {
				t.Errorf("%d bytes were counted for %d", counted, memory)
			}
			if name == "many" && len(frames) > 3 {
				t.Errorf("%d frames for %d small batches", len(frames), len(sizes))
			}
			for i, b := range batches {
				for _, got := range b.bytes {
					if got != byte(i) {
						t.Fatalf("batch %d was overwritten by %d", i, got)
					}
				}
				b.frame.Release()
			}
			if pool.Bytes() != 0 {
				t.Errorf("%d bytes are held after the last release", pool.Bytes())
			}
		})
	}
}
