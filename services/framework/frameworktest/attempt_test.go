package frameworktest_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/frameworktest"
)

type (
	letter struct {
		Kind string
		To   personal.Value[string] `personal:"stream"`
	}
	posted struct{ Text string }
)

// newLetters returns an entity whose handler of responses fails while *isBroken. sent counts the attempts.
func newLetters(isBroken *bool, sent *int) (*framework.Entity[int], *framework.Calls[letter]) {
	c := framework.NewEntity[int]("letters")
	framework.Event(c, "posted", func(s *int, _ posted) { *s++ })
	send := func(_ context.Context, _ string, q letter) (letter, error) {
		*sent++
		to, err := q.To.Get()
		switch q.Kind {
		case "invalid":
			err = framework.Permanent(errors.New("unknown address " + to))
		case "down":
			err = errors.New("reset")
		}
		return q, err
	}
	post := framework.NewCall(c, "post", send, func(d *framework.Decider, _ int, _, response letter) error {
		to, err := response.To.Get()
		if *isBroken || err != nil {
			return errors.Join(errors.New("a bug"), err)
		}
		return d.Append(posted{fmt.Sprint(len(to), " letters")})
	}, func(e *framework.Effect) { e.GiveUpAfter = time.Hour })
	framework.Command(c, "write", func(d *framework.Decider, _ int, kind string) error {
		post.Start(d, letter{kind, personal.Of("Elm Street")})
		return nil
	})
	return c, post
}

func handlingFailures(c *framework.Entity[int], post *framework.Calls[letter]) *framework.Entity[int] {
	framework.OnFailure(c, post, func(d *framework.Decider, _ int, _ letter, f framework.Failure) error {
		return d.Append(posted{fmt.Sprint(f.Cause, " ", f.MayHaveActed, " ", strings.Contains(f.Error, "Elm"))})
	})
	return c
}

func TestCallsThatFail(t *testing.T) {
	frameworktest.For(t, handlingFailures(newLetters(new(false), new(0)))).
		When("a", "write", "invalid").WhenCalled().Then(posted{"permanent false false"}).
		When("a", "write", "down").WhenCalled().ThenFails("reset").
		WhenTimePasses(59*time.Minute).Then().
		WhenTimePasses(time.Minute).Then(posted{"expired true false"}).ThenCalls("a", "post").
		When("a", "write", "valid").WhenSent().WhenTimePasses(time.Hour).Then(posted{"expired true false"}).WhenResponded().Then().
		When("a", "write", "valid").WhenForgotten("a").WhenCalled().Then(posted{"forgotten false false"})
}

func TestOnlyAFailingHandlerRunsAgain(t *testing.T) {
	isBroken, sent := true, 0
	c := frameworktest.For(t, handlingFailures(newLetters(&isBroken, &sent))).When("a", "write", "valid").WhenCalled().ThenFails("a bug")
	isBroken, sent = false, 0
	if c.WhenTimePasses(2 * time.Hour).Then().WhenCalled().Then(posted{"10 letters"}); sent != 0 {
		t.Errorf("the call was sent %d more times", sent)
	}
}

func TestGivingUpNeedsAHandler(t *testing.T) {
	defer func() {
		if text := fmt.Sprint(recover()); !strings.Contains(text, "declare one with OnFailure") {
			t.Errorf("the declaration has led to %s", text)
		}
	}()
	c, _ := newLetters(new(false), new(0))
	c.Definition()
}

func TestSimulatedFailures(t *testing.T) {
	respond := func(random *rand.Rand, _ string, q letter) (letter, error) {
		return q, []error{nil, errors.New("reset"), framework.Permanent(errors.New("invalid"))}[random.IntN(3)]
	}
	frameworktest.Simulate(t, func() frameworktest.System {
		return frameworktest.System{
			Components: []framework.Component{handlingFailures(newLetters(new(false), new(0)))},
			Generate: func(t *rapid.T) frameworktest.Input {
				return frameworktest.Command("letters", rapid.SampledFrom([]string{"a", "b"}).Draw(t, "stream"), "write", "valid")
			},
			Calls: []frameworktest.Responder{frameworktest.StandIn("letters", "post", respond)},
			Invariant: func(w *frameworktest.World) error {
				undecided := 0
				for _, r := range w.Records("letters") {
					undecided += strings.Count(string(r.Value), `"op":"start"`) - strings.Count(string(r.Value), `"Text"`)
				}
				if undecided != 0 {
					return fmt.Errorf("%d calls lack their decision", undecided)
				}
				return nil
			},
		}
	})
}
