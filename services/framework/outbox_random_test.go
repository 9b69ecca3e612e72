package framework

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/services/event"
)

// A trial deploys and rolls back random releases of a gym and its club on kept and empty disks, while calls are in
// flight and the instances take commands. Half of the releases keep the version of the gym's state, whatever they change.
type trial struct {
	*club
	random  *rand.Rand
	plant   func(*gymRelease)
	running [2]gymRelease
}

// changeAtRandom runs the trial of a seed, and returns its faults. Each trouble follows one of its five rollouts.
func (g *gym) changeAtRandom(seed uint64, plant func(*gymRelease), troubles ...func(*trial)) []string {
	tr := &trial{club: g.openClub(), random: rand.New(rand.NewPCG(seed, 93)), plant: plant}
	defer tr.producer.Close()
	first := tr.next(gymRelease{isDivided: seed%2 == 1})
	tr.running = [2]gymRelease{first, first}
	tr.roll(tr.release(first), false)
	tr.subscribeAll()
	for _, n := range tr.random.Perm(5) {
		g.losesResponses.Store(tr.random.IntN(2) == 0)
		tr.work(0, 1)
		if tr.rollOut(); n < len(troubles) {
			troubles[n](tr)
		}
	}
	// A tip may have been started after the check of a release without tips. It has waited since.
	last := tr.running[0]
	last.calls = []string{"charge", "tip"}
	tr.roll(tr.release(last), true)
	if billed := len(g.events()["billed"]); billed < 20 {
		g.t.Errorf("only %d calls were started", billed)
	}
	g.losesResponses.Store(false)
	return append(tr.closeBooks(), g.settle()...)
}

func (tr *trial) next(previous gymRelease) gymRelease {
	r := gymRelease{price: 100 * tr.random.IntN(9), weight: tr.random.IntN(3), free: tr.random.IntN(3), version: previous.version, isDivided: previous.isDivided}
	if tr.random.IntN(2) == 0 {
		r.version++
	}
	if tr.random.IntN(3) == 0 {
		r.calls = []string{"charge", "tip"}
	}
	tr.plant(&r)
	return r
}

func (tr *trial) pause(limit time.Duration) {
	time.Sleep(time.Duration(tr.random.Int64N(limit.Milliseconds())) * time.Millisecond)
}

func (tr *trial) subscribeAll() {
	for member := range clubMembers {
		tr.setPrice(member%2, member, 1+tr.random.IntN(999))
	}
}

// changePrice sets a member's price, or cancels the subscription.
func (tr *trial) changePrice(place, member int) {
	tr.setPrice(place, member, max(0, tr.random.IntN(1200)-200))
}

// work sends commands to the instances in some places.
func (tr *trial) work(places ...int) {
	for range 10 {
		place, stream := places[tr.random.IntN(len(places))], fmt.Sprint(tr.random.IntN(5))
		if tr.random.IntN(3) == 0 {
			tr.changePrice(place, tr.random.IntN(clubMembers))
		}
		switch delay := time.Duration(tr.random.IntN(8000)) * time.Millisecond; tr.random.IntN(6) {
		case 0:
			tr.command(place, stream, "cancel", tr.random.IntN(2))
		case 1:
			tr.command(place, stream, "move", delay)
		default:
			tr.command(place, stream, "visit", delay)
		}
		tr.pause(300 * time.Millisecond)
	}
}

// replace deploys a release. If that would strand a call, it deploys the former one with all calls instead.
func (tr *trial) replace(place int, r gymRelease) {
	err := tr.deploy(place, tr.release(r), tr.random.IntN(2) == 0)
	if err != nil && strings.Contains(err.Error(), "would strand") {
		breaksHandler := r.breaksHandler
		r = tr.running[place]
		r.calls, r.breaksHandler = []string{"charge", "tip"}, breaksHandler
		err = tr.deploy(place, tr.release(r), true)
	}
	tr.must(err)
	tr.running[place] = r
}

// rollOut deploys a new release to one instance or both, and may roll it back.
func (tr *trial) rollOut() {
	previous, candidate := tr.running[0], tr.next(tr.running[0])
	tr.replace(0, candidate)
	tr.work(0, 1)
	if tr.random.IntN(3) > 0 {
		tr.replace(1, candidate)
		tr.work(0, 1)
	}
	if tr.random.IntN(2) == 0 {
		tr.replace(0, previous)
		tr.replace(1, previous)
	}
}

// killOne kills an instance shortly before a period begins. The other gets commands before it has taken over the timers.
func (tr *trial) killOne() {
	dead := tr.random.IntN(2)
	time.Sleep(time.Until(nextPeriod(time.Now().Add(time.Second))) - time.Second)
	tr.pause(time.Second)
	tr.instances[dead].Load().kill()
	time.Sleep(time.Until(nextPeriod(time.Now())))
	for _, member := range tr.random.Perm(clubMembers) {
		tr.changePrice(1-dead, member)
	}
	tr.work(1 - dead)
	tr.replace(dead, tr.running[dead])
}

// stopBoth lets periods begin and prices change while no instance runs. The first one to return gets commands at once.
func (tr *trial) stopBoth() {
	tr.stop(0)
	tr.stop(1)
	for range 6 {
		tr.pause(clubPeriod)
		tr.changePrice(0, clubCallers+tr.random.IntN(clubMembers-clubCallers))
	}
	tr.replace(0, tr.running[0])
	for _, member := range tr.random.Perm(clubMembers) {
		tr.changePrice(0, member)
	}
	tr.replace(1, tr.running[1])
}

// breakHandler deploys a release whose handler fails on every response, and corrects it once the provider has forgotten a key.
func (tr *trial) breakHandler() {
	tr.subscribeAll()
	broken := tr.next(tr.running[0])
	broken.breaksHandler = true
	tr.replace(0, broken)
	tr.replace(1, broken)
	tr.work(0, 1)
	time.Sleep(clubMemory)
	tr.eventually(func() error {
		if !tr.hasForgottenKey() {
			return errors.New("the broken handler has had no response")
		}
		return nil
	})
	corrected := tr.next(broken)
	tr.replace(0, corrected)
	tr.replace(1, corrected)
}

// Each started call is sent with one key and one request, and each period is billed once, at the price that held when it began.
func TestRandomReleasesBillExactly(t *testing.T) {
	for seed := range uint64(40) {
		if testing.Short() && seed > 1 {
			break
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withGym(t, func(g *gym) {
				faults := g.changeAtRandom(seed, func(*gymRelease) {}, (*trial).killOne, (*trial).stopBoth, (*trial).breakHandler)
				if faults != nil {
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
