package framework

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/survey"
	"github.com/stela-db/stela/services/web"
)

// A depot runs releases of the parcels in a house, with a provider that charges once per key.
type depot struct {
	*house
	losesResponses atomic.Bool
	commands       int

	charges  sync.Map // the first request of each key
	attempts sync.Map // all requests
}

func withDepot(t *testing.T, test func(*depot)) {
	withHouse(t, func(h *house) { test(&depot{house: h}) })
}

func (d *depot) release(r tariff) auction {
	c := r.component(func(_ context.Context, key string, round parcelRound) (bool, error) {
		d.charges.LoadOrStore(key, round)
		if d.attempts.Store(round, true); d.losesResponses.Load() {
			return false, errors.New("the response was lost")
		}
		return true, nil
	})
	return auction{arrange: func([]Component) []Component { return []Component{c} }}
}

func (d *depot) command(place int, stream, name string, body any) {
	d.t.Helper()
	d.commands++
	_, err := d.instances[place].Load().ops.web.Do(d.t.Context(), web.Call{
		Method: http.MethodPost, Path: "/parcels/" + stream + "/" + name, Headers: map[string]string{"Idempotency-Key": fmt.Sprint(d.commands)}, Body: body,
	})
	d.must(err)
}

// repeated returns the rounds with several charges or reminders.
func (d *depot) repeated() (faults []string) {
	seen := map[string]bool{}
	count := func(effect string) {
		if seen[effect] {
			faults = append(faults, effect)
		}
		seen[effect] = true
	}
	for _, round := range d.charges.Range {
		count(fmt.Sprint("charge ", round))
	}
	end, err := d.log.EndOffsets(d.t.Context(), "parcels")
	d.must(err)
	d.must(d.log.Replay(d.t.Context(), client.ReplayRequest{To: end, Visit: func(r client.Record) error {
		var round parcelRound
		if eventType, _ := r.Header("ce_type"); string(eventType) == "reminded" && json.Unmarshal(r.Value, &round) == nil {
			count(fmt.Sprint("reminder ", round))
		}
		return nil
	}}))
	return faults
}

// settle lets all calls finish. A failed one waits for up to maxCallBackoff.
func (d *depot) settle() {
	d.losesResponses.Store(false)
	time.Sleep(maxCallBackoff + time.Second)
}

// changeAtRandom deploys, tries and rolls back random releases while calls are in flight and both instances take commands.
// It never waits for a call, and returns the effects that were repeated.
func (d *depot) changeAtRandom(seed uint64, plant func(*tariff)) []string {
	random := rand.New(rand.NewPCG(seed, 85))
	next := func() tariff {
		r := randomTariff(random)
		r.isTimeout, r.isSilent = seed%3 == 0, seed%3 == 1
		if seed%2 == 1 {
			r.declare = (*Entity[parcel]).Divide
		}
		plant(&r)
		return r
	}
	rounds := map[string]int{}
	open := func(stream string) {
		d.command(random.IntN(2), stream, "open", nil)
		rounds[stream]++
	}
	work := func() {
		for range 3 {
			open(fmt.Sprint(len(rounds)))
		}
		for range 12 {
			d.command(random.IntN(2), fmt.Sprint(len(rounds)-1-random.IntN(min(len(rounds), 9))), "step", nil)
			time.Sleep(time.Duration(random.IntN(400)) * time.Millisecond)
		}
	}
	current := next()
	previous := current
	d.roll(d.release(current), false)
	for range 4 {
		d.losesResponses.Store(random.IntN(4) > 0)
		open(fmt.Sprint(random.IntN(len(rounds) + 1)))
		work()
		candidate := []tariff{next(), next(), previous}[random.IntN(3)]
		if err := d.deploy(0, d.release(candidate), random.IntN(2) == 0); err != nil {
			if !strings.Contains(err.Error(), "would be repeated") {
				d.t.Fatal(err)
			}
			d.must(d.deploy(0, d.release(current), true))
			continue
		}
		if random.IntN(2) == 0 {
			work()
		} else {
			// The release is rolled back with its calls for past events in flight, and the old fold then gets further events.
			d.must(d.deploy(1, d.release(candidate), true))
			time.Sleep(10 * time.Second)
			if d.deploy(0, d.release(current), random.IntN(2) == 0) == nil {
				d.must(d.deploy(1, d.release(current), true))
				for stream := range len(rounds) {
					d.command(random.IntN(2), fmt.Sprint(stream), "step", 1+random.IntN(3))
				}
				continue
			}
			d.must(d.deploy(0, d.release(candidate), true))
			previous, current = current, candidate
			continue
		}
		if random.IntN(3) > 0 || d.deploy(0, d.release(current), random.IntN(2) == 0) != nil {
			d.must(d.deploy(0, d.release(candidate), true))
			d.must(d.deploy(1, d.release(candidate), random.IntN(2) == 0))
			previous, current = current, candidate
		}
	}
	d.settle()
	repeated := d.repeated()
	if repeated != nil {
		return repeated
	}
	// Whatever a stream has been through, its next round is charged.
	for stream := range len(rounds) {
		open(fmt.Sprint(stream))
		for step := 0; step < current.from; step += 1 + current.stride {
			d.command(0, fmt.Sprint(stream), "step", nil)
		}
	}
	for stream, round := range rounds {
		d.eventually(func() error {
			if _, found := d.attempts.Load(parcelRound{stream, round}); !found {
				return fmt.Errorf("round %d of parcel %s is not charged", round, stream)
			}
			return nil
		})
	}
	d.verifyStates()
	if plan := d.plan(d.release(current)); strings.Contains(plan, "at other events") {
		d.t.Errorf("the plan of unchanged code is\n%s", plan)
	}
	return d.repeated()
}

func TestRandomReleasesRepeatNoEffect(t *testing.T) {
	for seed := range uint64(40) {
		if testing.Short() && seed != 0 && seed != 10 { // The latter rolls back calls for past events.
			continue
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withDepot(t, func(d *depot) {
				if repeated := d.changeAtRandom(seed, func(*tariff) {}); repeated != nil {
					d.t.Errorf("repeated: %v", repeated)
				}
			})
		})
	}
}

func TestRandomReleasesFindAFoldThatIgnoresTheJournal(t *testing.T) {
	var repeated []string
	for seed := uint64(10); seed < 20 && repeated == nil; seed++ {
		withDepot(t, func(d *depot) { repeated = d.changeAtRandom(seed, func(r *tariff) { r.ignoresJournal = true }) })
	}
	if repeated == nil {
		t.Error("no effect was repeated")
	}
}

// expectOneCharge lets all calls finish, and checks that the first round of each stream has had exactly one key.
func (d *depot) expectOneCharge(streams []string) {
	d.t.Helper()
	d.settle()
	for _, stream := range streams {
		if _, isSent := d.attempts.Load(parcelRound{stream, 1}); !isSent || d.repeated() != nil {
			d.t.Fatalf("repeated are %v; the call of %s is sent: %t", d.repeated(), stream, isSent)
		}
	}
}

// The provider is down from before the fix until after its rollback, and the old fold asks for the calls at a later event.
func TestRollbackKeepsTheKeysOfCallsForPastEvents(t *testing.T) {
	for _, keepDisks := range []bool{true, false} {
		withDepot(t, func(d *depot) {
			buggy, fixed, streams := tariff{from: 1, isSilent: true}, tariff{isSilent: true}, strings.Split("abcd", "")
			d.losesResponses.Store(true)
			d.roll(d.release(buggy), false)
			for _, stream := range streams {
				d.command(1, stream, "open", nil)
			}
			d.roll(d.release(fixed), keepDisks)
			time.Sleep(10 * time.Second)
			plan := d.plan(d.release(buggy))
			d.roll(d.release(buggy), keepDisks)
			for _, stream := range streams {
				d.command(1, stream, "step", nil)
			}
			time.Sleep(10 * time.Second)
			d.roll(d.release(fixed), keepDisks)
			d.expectOneCharge(streams)
			d.verifyStates()
			if !strings.Contains(plan, "so wait for it if its outcome matters (4, ") || !strings.Contains(plan, "return to the release that runs now: ") {
				t.Errorf("the plan of the rollback is\n%s", plan)
			}
		})
	}
}

// A canary makes its calls for past events while the old release appends to the same streams.
func TestCallsForPastEventsStartDuringTheRollout(t *testing.T) {
	withDepot(t, func(d *depot) {
		streams := strings.Split("abcdefgh", "")
		d.losesResponses.Store(true)
		d.roll(d.release(tariff{from: 1, isSilent: true}), false)
		d.must(d.deploy(0, d.release(tariff{isSilent: true}), true))
		time.Sleep(15 * time.Second)
		for _, stream := range streams {
			d.command(1, stream, "open", nil)
		}
		d.expectStatus(0, "calls of charge fail and are retried")
		for _, stream := range streams {
			d.command(1, stream, "step", nil)
		}
		d.expectOneCharge(streams)
		d.verifyStates()
	})
}

func TestStatusNamesTheOldestStuckCall(t *testing.T) {
	withDepot(t, func(d *depot) {
		d.losesResponses.Store(true)
		d.roll(d.release(tariff{isSilent: true}), false)
		d.command(0, "a", "open", nil)
		d.eventually(func() error {
			var details []string
			for i := range d.instances {
				status, err := d.instances[i].Load().ops.Component("parcels").Status(d.t.Context())
				if err != nil || strings.Contains(status.Detail, `1 calls of charge have no outcome after several attempts, the oldest in stream "a"`) {
					return err
				}
				details = append(details, status.Detail)
			}
			return fmt.Errorf("the details are %q", details)
		})
	})
}

func (d *depot) expectStatus(place int, detail string) {
	d.t.Helper()
	d.eventually(func() error {
		status, err := d.instances[place].Load().ops.Component("parcels").Status(d.t.Context())
		if err == nil && (!strings.Contains(status.Detail, detail) || status.PendingCalls == 0) {
			err = fmt.Errorf("the status is %+v", status)
		}
		return err
	})
}

// An instance with an empty disk derives calls that its peer, with the state of the old code, knows nothing of.
func TestCallsOfAChangedFoldWaitForItsVersion(t *testing.T) {
	withDepot(t, func(d *depot) {
		forgotten := tariff{declare: func(c *Entity[parcel]) { c.SetStateVersion(2) }, isSilent: true}
		old := forgotten
		old.from = 1
		d.losesResponses.Store(true)
		d.roll(d.release(old), false)
		streams := strings.Split("abcdefgh", "")
		for _, stream := range streams {
			d.command(1, stream, "open", nil)
		}
		d.expectPlan(old, "status 0", "parcels: safe\neach instance")
		d.expectPlan(forgotten, "status 1", "asks for call charge at other events than the log records, so a fold or a condition has changed (8, ", "timer remind", "raise SetStateVersion")
		d.must(d.deploy(0, d.release(forgotten), false))
		d.expectStatus(0, "raise SetStateVersion")
		time.Sleep(10 * time.Second)
		if status, err := d.instances[0].Load().ops.Component("parcels").Status(d.t.Context()); err != nil || status.PendingSeconds < 10 || status.PendingSeconds > 60 {
			d.t.Errorf("after ten seconds, the calls have waited for %v s: %v", status.PendingSeconds, err)
		}
		for _, stream := range streams[:4] {
			d.command(1, stream, "step", nil)
		}
		d.settle()
		if plan := d.plan(d.release(tariff{isSilent: true})); !strings.Contains(plan, "starts for past events (4, ") || strings.Contains(plan, "before you deploy") {
			d.t.Errorf("the plan with a new version is\n%s", plan)
		}
		d.roll(d.release(tariff{isSilent: true}), true)
		d.expectOneCharge(streams)
	})
}

// A team that corrects a release after its rollback easily keeps that release's version.
func TestPlanRejectsTheVersionOfOtherCode(t *testing.T) {
	withDepot(t, func(d *depot) {
		first, rolledBack := tariff{from: 2, isSilent: true}, tariff{from: 1, isSilent: true}
		corrected := tariff{declare: func(c *Entity[parcel]) { c.SetStateVersion(2) }, isSilent: true}
		d.must(d.deploy(0, d.release(first), false))
		d.must(d.deploy(0, d.release(rolledBack), false))
		d.command(0, "a", "open", nil)
		d.must(d.deploy(0, d.release(first), false))
		d.expectPlan(rolledBack, "status 0")
		d.expectPlan(tariff{isSilent: true}, "status 0", "call charge starts for past events (1, ")
		d.expectPlan(corrected, "status 1", "call charge would wait, because an earlier release with other code has had this version (1, ", "raise SetStateVersion")
	})
}

func (d *depot) expectPlan(r tariff, parts ...string) {
	d.t.Helper()
	plan := d.plan(d.release(r))
	for _, part := range parts {
		if !strings.Contains(plan, part) {
			d.t.Errorf("the plan lacks %q:\n%s", part, plan)
		}
	}
}

func TestCheckReplaysEventsWithoutAJournal(t *testing.T) {
	withDepot(t, func(d *depot) {
		d.must(d.deploy(0, d.release(tariff{}.asVersion05()), false))
		for _, stream := range []string{"a", "b", "c"} {
			d.command(0, stream, "open", nil)
		}
		time.Sleep(3 * time.Second)
		for range survey.MaxReplayInMemory/500 + 1 {
			d.command(0, "a", "step", 500)
		}
		d.command(0, "b", "step", nil)
		d.losesResponses.Store(true)
		d.command(0, "d", "open", nil)

		d.expectPlan(tariff{from: 1}, "status 1", "call charge would be repeated for the past events of streams that have had it (2, as in stream", "timer remind would be repeated")
		d.expectPlan(tariff{from: 1, guarded: true}, "status 0", "stored outcomes of call charge match none that the release would have started (3, as")
		d.expectPlan(tariff{stride: 1}, "status 0", `call charge starts for past events (1, as in stream "d")`, "wait for them before you deploy")
		if err := d.deploy(0, d.release(tariff{from: 1}), true); err == nil || !strings.Contains(err.Error(), `c.AllowRepeat("charge")`) || d.repeated() != nil {
			d.t.Fatalf("the release exits with %v, and has repeated %v", err, d.repeated())
		}
		d.must(d.deploy(0, d.release(tariff{from: 1, declare: func(c *Entity[parcel]) { c.AllowRepeat("charge"); c.AllowRepeat("remind") }}), true))
		if d.settle(); len(d.repeated()) != 4 {
			d.t.Errorf("the release that allows it has repeated %v", d.repeated())
		}
	})
}

func TestPlanCountsCallsThatTheReleaseDoesNotAskFor(t *testing.T) {
	withDepot(t, func(d *depot) {
		d.must(d.deploy(0, d.release(tariff{}), false))
		d.command(0, "a", "open", nil)
		time.Sleep(3 * time.Second)
		d.losesResponses.Store(true)
		d.command(0, "b", "open", nil)
		d.expectPlan(tariff{from: 1}, "status 0", "rollback: works",
			`may have been sent, so wait for it if its outcome matters (1, as in stream "b")`,
			`a finished call charge that the release has not asked for may count for the stream's next one, which then does not run (1, as in stream "a")`)
		if plan := d.plan(d.release(tariff{stride: 1})); strings.Contains(plan, "as in stream") {
			t.Errorf("a release that asks for the same calls has findings:\n%s", plan)
		}
	})
}

func TestFromNowOnCannotBeDeletedByAccident(t *testing.T) {
	withDepot(t, func(d *depot) {
		d.must(d.deploy(0, d.release(tariff{from: 9}), false))
		d.command(0, "old", "open", nil)
		d.must(d.deploy(0, d.release(tariff{declare: func(c *Entity[parcel]) { c.FromNowOn("charge") }}), true))
		d.expectPlan(tariff{}, "status 1", `call charge has lost FromNowOn, so it would start for the streams that were left out (1, as in stream "old")`)
		d.expectPlan(tariff{declare: func(c *Entity[parcel]) { c.AllowRepeat("charge") }}, "status 0", "call charge starts for past events")
		d.expectPlan(tariff{from: 9}, "status 0")
	})
}
