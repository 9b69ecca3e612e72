package frameworktest

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"pgregory.net/rapid"
)

// A plan has all choices of a run. Each step is valid in any state, so shrinking can leave out any.
type plan struct {
	seed  uint64 // of the stand-ins
	steps []step
}

// GoString keeps the plan out of rapid's output, since the story tells it better.
func (p plan) GoString() string { return fmt.Sprint(len(p.steps), " steps") }

// digest is equal for plans that do the same.
func (p plan) digest() [sha256.Size]byte {
	text := fmt.Appendln(nil, p.seed)
	for _, s := range p.steps {
		in := s.input
		body, err := plainJSON(in.data)
		text = fmt.Appendf(text, "%d %d %d %q %q %q %q %q %v\n", s.action, s.choice, s.pause, in.component, in.topic, in.key, in.name, body, err)
	}
	return sha256.Sum256(text)
}

type step struct {
	action int    // an index of actions
	choice int    // selects a service, an instance or whatever else the action needs
	pause  uint64 // if not 0, time passes before the step, and this seeds how much
	input  Input
}

// pick returns the element that a step selects.
func pick[T any](s step, from []T) T { return from[s.choice%len(from)] }

// actions are what a step may do. Half of all steps send, and shrinking prefers the first actions.
var actions = []func(*World, step){
	(*World).send,
	func(w *World, _ step) { w.drain() },
	(*World).callOut,
	(*World).fireTimer,
	(*World).crash,
	(*World).respond,
	(*World).readOne,
	(*World).upgrade,
	(*World).repeat,
	(*World).takeOver,
	(*World).saveCheckpoint,
	(*World).loseCheckpoints,
	(*World).loseDisk,
	(*World).loseResponse,
	(*World).stall,
	(*World).wake,
	(*World).passTime,
}

func plans(generate func(*rapid.T) Input) *rapid.Generator[plan] {
	steps := rapid.Custom(func(t *rapid.T) step {
		s := step{choice: rapid.IntRange(0, 1<<10).Draw(t, "choice")}
		if pause := rapid.Uint64().Draw(t, "pause"); pause%4 == 3 {
			s.pause = pause
		}
		if rapid.Bool().Draw(t, "input") {
			s.input = generate(t)
			return s
		}
		// Single bits are the only draws that rapid does not bias towards small values.
		action := 0
		for bit := 1; bit < len(actions)-1; bit *= 2 {
			if rapid.Bool().Draw(t, "action") {
				action += bit
			}
		}
		s.action = 1 + action%(len(actions)-1)
		return s
	})
	return rapid.Custom(func(t *rapid.T) plan {
		// A slice has five elements on average, and a minimum length would stop the shrinking.
		p := plan{seed: rapid.Uint64Max(1<<10).Draw(t, "seed")}
		for range 3 {
			p.steps = append(p.steps, slices.Concat(rapid.SliceOf(rapid.SliceOf(steps)).Draw(t, "steps")...)...)
		}
		return p
	})
}
