package frameworktest

import (
	"context"
	"crypto/sha256"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"strings"

	"pgregory.net/rapid"

	"github.com/stela-db/stela/services/framework"
)

// A System is what Simulate runs.
type System struct {
	// Components are entities and read models in Pebble. Each runs as two instances, or as three if it is divided.
	Components []framework.Component
	// Upgrades are second versions of some of the components, with the same names. Their instances are
	// upgraded one by one during a run.
	Upgrades []framework.Component
	// Given are sent in order before the first fault.
	Given []Input
	// Generate draws one input.
	Generate func(t *rapid.T) Input
	// Calls has a stand-in for each framework.NewCall. The simulation makes no real calls.
	Calls []Responder
	// Invariant is checked at the end of a run, when all inputs, calls and timers are done.
	Invariant func(w *World) error
	// Always, if set, is checked after every append.
	Always func(w *World) error
}

// An Input is a command, or an event from outside the system.
type Input struct {
	component, topic string // one of the two
	key, name        string
	data             any
}

// Command returns a command for a stream of a component. The body is as in Case.When.
func Command(component, stream, command string, body any) Input {
	return Input{component: component, key: stream, name: command, data: body}
}

// Event returns an event that another program writes. The arguments are as in Case.WhenEvent.
func Event(topic, key, eventType string, data any) Input {
	return Input{topic: topic, key: key, name: eventType, data: data}
}

// A Responder is the result of StandIn.
type Responder struct {
	component, call string
	sender          func(seed uint64) any
}

// StandIn replaces the other side of a component's call. It takes its choices from random, so that a
// run can be repeated. As the real side must, it acts once: after its first response without an
// error, the simulation repeats that response for the same key and request.
func StandIn[Q, R any](component, call string, respond func(random *rand.Rand, key string, request Q) (R, error)) Responder {
	return Responder{component, call, func(seed uint64) any {
		responses, attempts := map[string]R{}, map[string]uint64{}
		return func(_ context.Context, key string, request Q) (R, error) {
			body, err := plainJSON(&request)
			id := key + string(body)
			if response, found := responses[id]; found || err != nil {
				return response, err
			}
			// The choices do not depend on other calls, so they survive the shrinking of a run.
			hash := fnv.New64a()
			fmt.Fprint(hash, id)
			attempts[id]++
			response, err := respond(rand.New(rand.NewPCG(seed+attempts[id], hash.Sum64())), key, request)
			if err == nil {
				responses[id] = response
			}
			return response, err
		}
	}}
}

// Simulate runs a system many times without a server, each time with other inputs and faults:
// crashes, lost disks and checkpoints, takeovers, moving partitions, repeats, late appends, responses and timers, and
// the upgrades. It calls system before each run, so stand-ins can keep state in its variables.
//
// Besides the invariants, it checks that each input is decided on once and in order, that nothing is
// parked, and that all instances end with the state of a rebuild. It shrinks a failure to a short story.
// After a success, it logs the handlers and events that no run has reached.
// The flags of package rapid apply: -rapid.checks sets the number of runs, and -rapid.seed repeats one.
func Simulate(t rapid.TB, system func() System) {
	t.Helper()
	declared, reached := system(), coverage{}
	if len(declared.Components) == 0 || declared.Generate == nil || declared.Invariant == nil {
		t.Fatal("a System needs Components, Generate and Invariant")
	}
	type result struct {
		story string
		err   error
	}
	results := map[[sha256.Size]byte]result{} // Most attempts at shrinking give a plan that has already run.
	rapid.Check(t, func(t *rapid.T) {
		s := system()
		p := plans(s.Generate).Draw(t, "plan")
		r, known := results[p.digest()]
		if !known {
			w := newWorld(t.Context(), s, reached)
			if r.err = w.run(p); r.err != nil {
				r.story = strings.Join(w.story, "\n  ")
			}
			results[p.digest()] = r
		}
		if r.err != nil {
			t.Logf("what happened:\n  %s", r.story)
			t.Fatal(r.err)
		}
	})
	reached.report(t, declared)
}
