package framework

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"
)

// detail returns the detail of the first instance's status, once the watch has had the time to look.
func (d *depot) detail() string {
	d.t.Helper()
	time.Sleep(5 * time.Second)
	status, err := d.instances[0].Load().ops.Component("parcels").Status(d.t.Context())
	d.must(err)
	return status.Detail
}

func (d *depot) expectDetail(want string) {
	d.t.Helper()
	if got := d.detail(); !strings.Contains(got, want) || want == "" && got != "" {
		d.t.Errorf("the status says %q, want %q", got, want)
	}
}

func TestStatusNamesAFunctionThatReadsTheClock(t *testing.T) {
	send := func(context.Context, string, int64) (bool, error) { time.Sleep(time.Second); return true, nil }
	call := func(request func(parcel) (int64, bool)) func(*Entity[parcel]) {
		return func(c *Entity[parcel]) {
			Call(c, "sync", request, send, func(d *Decider, _ parcel, _ bool) error { return d.Append(stepTaken{}) })
		}
	}
	nothing := func(*Decider, parcel) error { return nil }
	for name, test := range map[string]struct {
		declare func(*Entity[parcel])
		want    string
	}{
		"request":     {call(func(parcel) (int64, bool) { return time.Now().UnixNano(), true }), "call sync reads the clock"},
		"the minute":  {call(func(parcel) (int64, bool) { return time.Now().Unix() / 60, true }), "call sync reads the clock"},
		"a condition": {call(func(s parcel) (int64, bool) { return 1, time.Since(s.Opened) > 30*time.Second }), "call sync reads the clock"},
		"due time": {func(c *Entity[parcel]) {
			Timer(c, "nudge", func(parcel) (time.Time, bool) { return time.Now().Add(time.Second), true }, nothing)
		}, "timer nudge reads the clock"},
		"an unused result": {call(func(parcel) (int64, bool) { return time.Now().UnixNano(), false }), ""},
		"only the state":   {call(func(s parcel) (int64, bool) { return int64(s.Step), s.Step < 20 }), ""},
	} {
		t.Run(name, func(t *testing.T) {
			withDepot(t, func(d *depot) {
				release := d.release(tariff{declare: test.declare})
				d.must(d.deploy(0, release, false))
				d.command(0, "a", "open", nil)
				time.Sleep(time.Minute)
				d.expectDetail(test.want)
				if strings.HasPrefix(test.want, "timer") { // It causes no further event.
					d.must(d.deploy(0, release, true))
					d.expectDetail(test.want)
				}
			})
		})
	}
}

func TestStatusNamesAnEarlierCallThatCountsForTheNext(t *testing.T) {
	for name, isPending := range map[string]bool{"finished": false, "given up": true} {
		t.Run(name, func(t *testing.T) {
			withDepot(t, func(d *depot) {
				d.losesResponses.Store(isPending)
				d.must(d.deploy(0, d.release(tariff{guarded: true, isSilent: true}), false))
				d.command(0, "a", "open", nil)
				time.Sleep(3 * time.Second)
				later := d.release(tariff{from: 1, isSilent: true})
				d.must(d.deploy(0, later, true))
				d.losesResponses.Store(false)
				d.command(0, "b", "open", nil)
				d.command(0, "b", "step", nil)
				d.expectDetail("")

				const want = `has counted for the one that stream "a" asks for; the service's log names all 2 such cases`
				d.command(0, "a", "step", nil)
				d.expectDetail(want)
				for _, keepDisk := range []bool{true, false} {
					d.must(d.deploy(0, later, keepDisk))
					d.expectDetail(want)
				}
			})
		})
	}
}

func TestHeldCallStaysHeldAtTheNextEvent(t *testing.T) {
	withDepot(t, func(d *depot) {
		forgotten := tariff{declare: func(c *Entity[parcel]) { c.SetStateVersion(2) }, isSilent: true}
		old := forgotten
		old.from = 9
		d.must(d.deploy(0, d.release(old), false))
		d.command(0, "a", "open", nil)
		d.must(d.deploy(0, d.release(forgotten), false))
		d.command(0, "a", "step", 2)
		d.command(0, "a", "step", nil)
		d.expectDetail("1 calls of charge wait")
		for round := range d.attempts.Range {
			t.Errorf("%v was charged", round)
		}
		d.must(d.deploy(0, d.release(tariff{isSilent: true}), true))
		d.expectOneCharge([]string{"a"})
	})
}

func TestPlanSaysWhomFromNowOnLeavesOut(t *testing.T) {
	withDepot(t, func(d *depot) {
		d.must(d.deploy(0, d.release(tariff{from: 9}), false))
		d.command(0, "old", "open", nil)
		release := tariff{isTimeout: true, declare: func(c *Entity[parcel]) { c.FromNowOn("charge"); c.FromNowOn("remind") }}
		want := []string{
			"status 0",
			`FromNowOn leaves call charge out for as long as its condition stays true, which may be for good; to run it for later events, use NewCall (1, as in stream "old")`,
			`FromNowOn leaves timer remind out for as long as its condition stays true, which may be for good; to run it for later events, use NewTimer (1, as in stream "old")`,
		}
		d.expectPlan(release, want...)
		d.must(d.deploy(0, d.release(release), true))
		d.command(0, "new", "open", nil)
		d.command(0, "old", "step", nil)
		d.expectPlan(release, want...)
	})
}

func TestPlanNamesAChangedTimeout(t *testing.T) {
	within := func(limit time.Duration) tariff {
		return tariff{declare: func(c *Entity[parcel]) {
			Timeout(c, "lapse", limit, func(s parcel) bool { return s.Step == 0 }, func(d *Decider, _ parcel) error { return d.Append(stepTaken{}) })
		}}
	}
	withDepot(t, func(d *depot) {
		d.must(d.deploy(0, d.release(within(time.Hour)), false))
		d.command(0, "a", "open", nil)
		time.Sleep(time.Minute)
		d.command(0, "b", "open", nil)
		d.expectPlan(within(30*time.Second), "status 0", "timeout lapse changes from 1h0m0s to 30s", `timer lapse is overdue in some streams, and fires there at once (1, as in stream "a")`)
		d.expectPlan(within(2*time.Hour), "status 0", "timeout lapse changes from 1h0m0s to 2h0m0s")
		d.must(d.deploy(0, d.release(within(2*time.Hour)), true))
		d.expectPlan(within(time.Hour), "status 0", "timeout lapse changes from 2h0m0s to 1h0m0s")
		if plan := d.plan(d.release(within(2 * time.Hour))); strings.Contains(plan, "lapse") {
			t.Errorf("the plan of an unchanged limit is\n%s", plan)
		}
	})
}

func TestDueTimesWithoutJSON(t *testing.T) {
	for due, want := range map[time.Time]string{
		time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC):                     "timer",
		time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC):                      "nothing",
		time.Date(9999, 12, 31, 23, 0, 0, 0, time.FixedZone("", -5*3600)): "nothing",
		time.Unix(1<<60, 0):                       "nothing",
		time.Date(-5, 1, 1, 0, 0, 0, 0, time.UTC): "timer",
	} {
		t.Run(fmt.Sprint(due), func(t *testing.T) {
			release := tariff{from: 9, declare: func(c *Entity[parcel]) {
				Timer(c, "expire", func(parcel) (time.Time, bool) { return due, true }, func(*Decider, parcel) error { return nil })
			}}
			if got := (&parcelLog{t: t}).run(release, "open step"); got != want {
				t.Errorf("%s is pending, want %s", got, want)
			}
		})
	}
}
