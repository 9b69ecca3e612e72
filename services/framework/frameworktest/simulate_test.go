package frameworktest_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/frameworktest"
)

type (
	changed  struct{ By int }
	held     struct{}
	released struct{}
	purse    struct{ Cents, Holds int }
	// newPurse is the state of the second version.
	newPurse struct {
		Cents int `json:"balance"`
		Holds int
	}
)

// purses are written without any defensive check.
func purses[S purse | newPurse](overdraft int) *framework.Entity[S] {
	c := framework.NewEntity[S]("purses")
	add := func(s *S, cents, holds int) { *s = S(purse{purse(*s).Cents + cents, purse(*s).Holds + holds}) }
	framework.Event(c, "changed", func(s *S, e changed) { add(s, e.By, 0) })
	framework.Event(c, "held", func(s *S, _ held) { add(s, 0, 1) })
	framework.Event(c, "released", func(s *S, _ released) { add(s, 0, -1) })
	change := func(d *framework.Decider, s S, e changed) error {
		if purse(s).Cents+e.By < -overdraft {
			return framework.Refuse("no-funds")
		}
		return d.Append(e)
	}
	isHeld := func(s S) bool { return purse(s).Holds > 0 }
	framework.Command(c, "change", change)
	framework.On(c, "bank", "change", nil, change)
	everyone := []string{"ann", "bob"}
	framework.OnEach(c, "bank", "all", func(string, changed) []string { return everyone }, change)
	release := func(d *framework.Decider, s S, e released) error {
		if !isHeld(s) {
			return nil
		}
		return d.Append(e)
	}
	check := framework.NewCall(c, "check", func(context.Context, string, int) (bool, error) { panic("a real call") },
		func(d *framework.Decider, s S, _ int, _ bool) error { return release(d, s, released{}) })
	slow := framework.NewTimer(c, "slow", func(d *framework.Decider, s S, e released) error {
		check.CancelAll(d)
		return release(d, s, e)
	})
	framework.Command(c, "hold", func(d *framework.Decider, s S, e held) error {
		if isHeld(s) {
			return nil
		}
		check.Start(d, 0)
		slow.Start(d, d.Now().Add(time.Minute), released{})
		return d.Append(e)
	})
	if _, upgraded := any(c).(*framework.Entity[newPurse]); upgraded {
		everyone = []string{"bob", "eve"}
		c.Trust("bank", "bank")
		framework.On(c, "bank", "bonus", nil, change)
	}
	return c
}

func purseSystem(overdraft int) frameworktest.System {
	return frameworktest.System{
		Components: []framework.Component{purses[purse](overdraft)},
		Upgrades:   []framework.Component{purses[newPurse](overdraft)},
		Generate: func(t *rapid.T) frameworktest.Input {
			who, e := rapid.SampledFrom([]string{"ann", "bob"}).Draw(t, "who"), changed{rapid.IntRange(-9, 9).Draw(t, "by")}
			return rapid.SampledFrom([]frameworktest.Input{
				frameworktest.Event("bank", who, "change", e),
				frameworktest.Command("purses", who, "hold", held{}),
				frameworktest.Command("purses", who, "change", e),
				frameworktest.Event("bank", who, "bonus", e),
				frameworktest.Event("bank", who, "all", e),
			}).Draw(t, "input")
		},
		Calls: []frameworktest.Responder{frameworktest.StandIn("purses", "check", func(random *rand.Rand, _ string, _ int) (bool, error) {
			if random.IntN(4) == 0 {
				return false, errors.New("busy")
			}
			return true, nil
		})},
		Invariant: func(w *frameworktest.World) error {
			for _, p := range frameworktest.States[newPurse](w, "purses") {
				if p.Cents < 0 || p.Holds != 0 {
					return errors.New("a purse is overdrawn or held")
				}
			}
			return nil
		},
	}
}

// `make mutants` plants faults in the framework, which this test must find.
func TestSimulatedPurses(t *testing.T) {
	frameworktest.Simulate(t, func() frameworktest.System { return purseSystem(0) })
}

// With a version, another build keeps the state, so only the state's new type makes the upgrade fold again.
func TestSimulatedPursesWithAStateVersion(t *testing.T) {
	frameworktest.Simulate(t, func() frameworktest.System {
		s := purseSystem(0)
		s.Components[0].(*framework.Entity[purse]).SetStateVersion(1)
		s.Upgrades[0].(*framework.Entity[newPurse]).SetStateVersion(1)
		return s
	})
}

// The purses are divided from the start, or become divided with their upgrade.
func TestSimulatedHandovers(t *testing.T) {
	for _, fromStart := range []bool{true, false} {
		frameworktest.Simulate(t, func() frameworktest.System {
			s := purseSystem(0)
			if s.Upgrades[0].(*framework.Entity[newPurse]).Divide(); fromStart {
				s.Components[0].(*framework.Entity[purse]).Divide()
			}
			return s
		})
	}
}

// A transcript keeps the output of a simulation that is meant to fail.
type transcript struct {
	rapid.TB

	text   strings.Builder
	failed bool
}

func (o *transcript) Logf(format string, args ...any) { fmt.Fprintf(&o.text, format+"\n", args...) }
func (o *transcript) Log(args ...any)                 { fmt.Fprintln(&o.text, args...) }
func (o *transcript) Errorf(string, ...any)           { o.failed = true }
func (o *transcript) Failed() bool                    { return o.failed }
func (o *transcript) FailNow()                        { runtime.Goexit() }

func storyOf(t *testing.T, change func(*frameworktest.System)) string {
	for name, value := range map[string]string{"rapid.seed": "7", "rapid.nofailfile": "true", "rapid.shrinktime": "5m"} {
		defer flag.Set(name, flag.Lookup(name).Value.String())
		flag.Set(name, value)
	}
	out := &transcript{TB: t}
	var wait sync.WaitGroup
	wait.Go(func() {
		frameworktest.Simulate(out, func() frameworktest.System {
			s := purseSystem(0)
			change(&s)
			return s
		})
	})
	if wait.Wait(); !out.failed {
		t.Fatalf("the simulation has passed: %s", &out.text)
	}
	return out.text.String()
}

func TestSimulatedFailureIsShortAndRepeats(t *testing.T) {
	careless := func(s *frameworktest.System) { *s = purseSystem(5) }
	story := storyOf(t, careless)
	if strings.Count(story, "\n") > 8 || !strings.Contains(story, `-> changed {"By":-1}`) || !strings.Contains(story, "overdrawn") {
		t.Errorf("the story is:\n%s", story)
	}
	if again := storyOf(t, careless); again != story {
		t.Errorf("the same seed gave\n%s\nand\n%s", story, again)
	}
}

func TestSimulatedMistakes(t *testing.T) {
	last := framework.NewReadModel[int]("last")
	for _, topic := range [][2]string{{"bank", "change"}, {"purses", "changed"}} {
		framework.Project(last, topic[0], topic[1], func(string, changed) string { return "row" }, func(n *int, e changed) { *n = e.By })
	}
	for want, change := range map[string]func(*frameworktest.System){
		"has no stand-in":        func(s *frameworktest.System) { s.Calls = nil },
		"how streams interleave": func(s *frameworktest.System) { s.Components = append(s.Components, last) },
		"purses parks bank/ann": func(s *frameworktest.System) {
			s.Given = []frameworktest.Input{frameworktest.Event("bank", "ann", "change", "text")}
		},
	} {
		t.Run(want, func(t *testing.T) {
			if story := storyOf(t, change); !strings.Contains(story, want) {
				t.Errorf("the story is:\n%s", story)
			}
		})
	}
}

func TestSimulatedTimePassesPartway(t *testing.T) {
	defer flag.Set("rapid.checks", flag.Lookup("rapid.checks").Value.String())
	flag.Set("rapid.checks", "500") // With -short, this gives the default number of runs.
	for name, window := range map[string][2]time.Duration{
		"the last seconds": {24*time.Hour - 10*time.Second, 24 * time.Hour},
		"the middle":       {10 * time.Hour, 14 * time.Hour},
	} {
		story := storyOf(t, func(s *frameworktest.System) {
			lots := framework.NewEntity[bool]("lots")
			framework.Event(lots, "switched", func(open *bool, e bool) { *open = e })
			closing := framework.NewTimer(lots, "close", func(d *framework.Decider, _, open bool) error { return d.Append(open) })
			framework.Command(lots, "open", func(d *framework.Decider, _, _ bool) error {
				closing.Start(d, d.Now().Add(24*time.Hour), false)
				return d.Append(true)
			})
			framework.Command(lots, "bid", func(d *framework.Decider, _, _ bool) error {
				if age := d.Now().Sub(frameworktest.Start); age > window[0] && age < window[1] {
					return errors.New(name)
				}
				return nil
			})
			*s = frameworktest.System{
				Components: []framework.Component{lots},
				Given:      []frameworktest.Input{frameworktest.Command("lots", "a", "open", true)},
				Generate:   func(*rapid.T) frameworktest.Input { return frameworktest.Command("lots", "a", "bid", true) },
				Invariant:  func(*frameworktest.World) error { return nil },
			}
		})
		if !strings.Contains(story, name) {
			t.Errorf("the story of %s is:\n%s", name, story)
		}
	}
}

// The misspelled projection fails the simulation, and the rest is only listed.
func TestSimulationListsWhatNoRunReached(t *testing.T) {
	story := storyOf(t, func(s *frameworktest.System) {
		c, sums := purses[newPurse](0), framework.NewReadModel[int]("sums")
		framework.Event(c, "lost", func(*newPurse, bool) {})
		framework.Command(c, "lose", func(*framework.Decider, newPurse, bool) error { return nil })
		framework.On(c, "bank", "theft", nil, func(*framework.Decider, newPurse, bool) error { return nil })
		framework.NewTimer(c, "debt", func(*framework.Decider, newPurse, bool) error { return nil })
		framework.Project(sums, "purses", "changed", nil, func(*int, changed) {})
		framework.Project(sums, "purses", "hold", nil, func(*int, held) {})
		s.Components, s.Upgrades = []framework.Component{c, sums}, nil
	})
	if !strings.HasSuffix(story, `no run has reached:
  purses: Command "lose"
  purses: Event "lost"
  purses: On "theft" of topic bank
  purses: Timer "debt"
  sums: Project "hold" of topic purses
`) {
		t.Errorf("the output is:\n%s", story)
	}
}
