package evolution

import (
	"math/rand/v2"
	"testing"

	"pgregory.net/rapid"
)

// A dice makes the choices of a generator. Two dice with one seed make the same choices, except at the places
// where the second one is loaded, which gives a schema and a changed version of it.
type dice struct {
	seed   uint64 // it identifies a place in the schema, so a change leaves the other places alone
	loaded uint64 // zero for the original schema
	rate   uint64 // one in so many choices changes
}

func mix(a, b uint64) uint64 { return rand.NewPCG(a, b).Uint64() }

// at returns the dice for a part.
func (d dice) at(part int) dice {
	d.seed = mix(d.seed, uint64(part)+1)
	return d
}

func (d dice) roll(part, sides int) int {
	seed := d.at(part).seed
	if d.loaded != 0 && mix(seed, d.loaded)%d.rate == 0 {
		seed = mix(d.loaded, seed)
	}
	return int(seed % uint64(sides))
}

func pick[T any](d dice, part int, options ...T) T { return options[d.roll(part, len(options))] }

// generatePair returns two versions of a schema. The variant decides how much they differ, and which is the original.
func generatePair(generate func(dice) string, seed, variant uint64) (reader, writer string) {
	d := dice{seed: seed, rate: 4 << (variant % 5)}
	reader = generate(d)
	for writer = reader; writer == reader; writer = generate(d) {
		d.loaded++
	}
	if variant%2 == 0 {
		return writer, reader
	}
	return reader, writer
}

// checkPairs tests that a pair which is called compatible has no counterexample, which is a value of the writer that
// the reader does not read. It also tests that enough pairs are compatible, and that the search finds counterexamples.
func checkPairs(t *testing.T, format string, generate func(dice) string, search func(t *rapid.T, reader, writer string, random *rand.Rand) string) {
	var compatible, rejected, refuted int
	rapid.Check(t, func(t *rapid.T) {
		seed := rapid.Uint64().Draw(t, "seed")
		for variant := range uint64(5) {
			reader, writer := generatePair(generate, mix(seed, rapid.Uint64().Draw(t, "variant")+variant), variant)
			reasons := mustParse(t, format, reader).CheckReads(mustParse(t, format, writer))
			switch counterexample := search(t, reader, writer, rand.New(rand.NewPCG(seed, variant))); {
			case len(reasons) == 0 && counterexample != "":
				t.Fatalf("the reader\n%s\nis called compatible with the writer\n%s\nbut fails on %s", reader, writer, counterexample)
			case len(reasons) == 0:
				compatible++
			case counterexample != "":
				refuted++
				fallthrough
			default:
				rejected++
			}
		}
	})
	t.Logf("%d pairs are compatible and %d are not, of which %d have a counterexample", compatible, rejected, refuted)
	if compatible+rejected >= 500 && (compatible < rejected/3 || refuted < rejected/3) {
		t.Error("the generated pairs test too little")
	}
}
