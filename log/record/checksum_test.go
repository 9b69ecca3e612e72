package record

import (
	"hash/crc32"
	"math/rand/v2"
	"testing"
)

// TestCastagnoli compares with package crc32 around each multiple of a step, at any alignment.
func TestCastagnoli(t *testing.T) {
	data := make([]byte, 6*checksumStep)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // never fails
	for steps := range 5 {
		for size := max(0, steps*checksumStep-9); size <= steps*checksumStep+9; size++ {
			for start := range 9 {
				b := data[start : start+size]
				if got, want := Castagnoli(7, b), crc32.Update(7, crc32.MakeTable(crc32.Castagnoli), b); got != want {
					t.Fatalf("%d bytes from %d: %08x, want %08x", size, start, got, want)
				}
			}
		}
	}
}

// BenchmarkCastagnoli checks batches of 256 KiB that are in the processor's cache, and others that are not.
func BenchmarkCastagnoli(b *testing.B) {
	const batch = 256 << 10
	for _, test := range []struct {
		name  string
		bytes int
	}{{"cached", batch}, {"uncached", 512 << 20}} {
		b.Run(test.name, func(b *testing.B) {
			data := make([]byte, test.bytes)
			_, _ = rand.NewChaCha8([32]byte{}).Read(data) // never fails
			b.SetBytes(batch)
			for at := 0; b.Loop(); at = (at + batch) % len(data) {
				Castagnoli(0, data[at:at+batch])
			}
		})
	}
}
