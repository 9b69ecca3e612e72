package framework

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/services/event"
)

// changeAtRandom deploys and rolls back random releases on kept and empty disks, while calls are in flight and
// both instances take commands. Half of the releases keep the version of their state, whatever they change.
func (g *gym) changeAtRandom(seed uint64, plant func(*gymRelease)) []string {
	random := rand.New(rand.NewPCG(seed, 93))
	next := func(previous gymRelease) gymRelease {
		r := gymRelease{price: 100 * random.IntN(9), weight: random.IntN(3), free: random.IntN(3), version: previous.version, isDivided: seed%2 == 1}
		if random.IntN(2) == 0 {
			r.version++
		}
		if random.IntN(3) == 0 {
			r.calls = []string{"charge", "tip"}
		}
		plant(&r)
		return r
	}
	work := func() {
		for range 10 {
			place, stream := random.IntN(2), fmt.Sprint(random.IntN(5))
			switch delay := time.Duration(random.IntN(8000)) * time.Millisecond; random.IntN(6) {
			case 0:
				g.command(place, stream, "cancel", random.IntN(2))
			case 1:
				g.command(place, stream, "move", delay)
			default:
				g.command(place, stream, "visit", delay)
			}
			time.Sleep(time.Duration(random.IntN(300)) * time.Millisecond)
		}
	}
	running := [2]gymRelease{next(gymRelease{})}
	running[1] = running[0]
	deploy := func(place int, r gymRelease) {
		err := g.deploy(place, g.release(r), random.IntN(2) == 0)
		if err == nil {
			running[place] = r
			return
		}
		if !strings.Contains(err.Error(), "would strand") {
			g.t.Fatal(err)
		}
		running[place].calls = []string{"charge", "tip"}
		g.must(g.deploy(place, g.release(running[place]), true))
	}
	g.roll(g.release(running[0]), false)
	for range 5 {
		g.losesResponses.Store(random.IntN(2) == 0)
		work()
		previous, candidate := running[0], next(running[0])
		deploy(0, candidate)
		work()
		if random.IntN(3) > 0 {
			deploy(1, candidate)
			work()
		}
		if random.IntN(2) == 0 {
			deploy(0, previous)
			deploy(1, previous)
		}
	}
	// A tip may have been started after the check of a release without tips. It has waited since.
	last := running[0]
	last.calls = []string{"charge", "tip"}
	g.roll(g.release(last), true)
	if billed := len(g.events()["billed"]); billed < 20 {
		g.t.Errorf("only %d calls were started", billed)
	}
	return g.settle()
}

func TestRandomReleasesSendEachStartedCallWithOneKeyAndRequest(t *testing.T) {
	for seed := range uint64(40) {
		if testing.Short() && seed > 1 {
			break
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withGym(t, func(g *gym) {
				if faults := g.changeAtRandom(seed, func(*gymRelease) {}); faults != nil {
					g.t.Errorf("the faults are\n%s", strings.Join(faults, "\n"))
				}
			})
		})
	}
}

func TestRandomReleasesFindKeysThatDependOnTheRelease(t *testing.T) {
	plant := func(r *gymRelease) {
		salt := fmt.Sprint(r.weight)
		r.change = func(d *Definition) {
			call := d.effects[0].Call
			d.effects[0].Call = func(ctx context.Context, intent Intent) (event.Event, error) {
				intent.Cause.ID += salt
				return call(ctx, intent)
			}
		}
	}
	withGym(t, func(g *gym) {
		if faults := g.changeAtRandom(0, plant); !strings.Contains(strings.Join(faults, "\n"), "has the attempts") {
			g.t.Errorf("the faults are %q", faults)
		}
	})
}
