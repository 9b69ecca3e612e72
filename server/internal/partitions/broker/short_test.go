package broker

import (
	"flag"
	"math/rand/v2"
	"testing"
)

// With -short, the expensive tests run a sample of their cases with fixed seeds. Without it, they
// run all cases and draw new seeds.

var seedFlag = flag.Uint64("seed", 0, "seed of the tests with random faults; 0 means 1 with -short, and a new seed without")

// testSeed returns the seed for a test with random faults, and logs how to repeat it.
func testSeed(t *testing.T) uint64 {
	t.Helper()
	seed := *seedFlag
	if seed == 0 {
		seed = shortOr(1, rand.Uint64())
	}
	t.Logf("repeat with -seed %d", seed)
	return seed
}

// shortOr returns short with -short, and long otherwise.
func shortOr[T any](short, long T) T {
	if testing.Short() {
		return short
	}
	return long
}

// sample skips a case with -short unless it is chosen.
func sample(t *testing.T, chosen bool) {
	t.Helper()
	if testing.Short() && !chosen {
		t.Skip("runs without -short")
	}
}
