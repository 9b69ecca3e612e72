package access

import (
	"fmt"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

func TestMeters(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := NewMeters()
		limit := &Limit{Type: ProducerByteRate, Value: 100, User: "alice"}
		for i, step := range []struct {
			used float64
			want time.Duration
			pass time.Duration
		}{
			{1000, 0, 0},                                   // what was saved up
			{100, time.Second, 0},                          //
			{50, 1500 * time.Millisecond, 0},               //
			{0, 1500 * time.Millisecond, 2e9},              // asking costs nothing
			{50, 0, 0},                                     //
			{30_000, 300 * time.Second, 300 * time.Second}, // nothing is forgiven
			{0, 0, 3 * quotaWindow},                        //
			{1100, time.Second, 2 * quotaWindow},           // no more than a window can be saved up
		} {
			if got := m.Add(limit, step.used); got.Round(time.Millisecond) != step.want {
				t.Errorf("step %d: throttled for %s, wanted %s", i, got, step.want)
			}
			time.Sleep(step.pass)
		}
		if got := m.Add(&Limit{Type: ProducerByteRate, Value: 100, User: "bob"}, 1000); got != 0 {
			t.Errorf("another user is throttled for %s", got)
		}
		if got := m.Add(&Limit{Type: RequestPercentage}, 1); got != MaxShortThrottle {
			t.Errorf("without any time allowed: %s", got)
		}
		if got := m.Add(&Limit{Type: ProducerByteRate}, 1); got != maxThrottle {
			t.Errorf("without any bytes allowed: %s", got)
		}
		if got := m.Add(&Limit{}, 1e9); got != 0 {
			t.Errorf("without a limit: %s", got)
		}
	})
}

// TestReserve: simultaneous requests of one client are within its quota together, or they wait.
func TestReserve(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m, limit := NewMeters(), &Limit{Type: ProducerByteRate, Value: 100}
		for i, want := range []time.Duration{0, 0, 10 * time.Second, 10 * time.Second} {
			if got := m.Reserve(limit, 1000); got.Round(time.Millisecond) != want {
				t.Errorf("request %d has to wait for %s, wanted %s", i, got, want)
			}
		}
		if got := m.Add(limit, -1000); got != 0 {
			t.Errorf("%s after a request that used nothing", got)
		}
		if got := m.Reserve(limit, 1000); got != 0 {
			t.Errorf("the next request has to wait for %s", got)
		}
	})
}

// TestMetersAreBounded: clients choose their ids, and there may be any number.
func TestMetersAreBounded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := NewMeters()
		use := func(round, used int) (throttled int) {
			for i := range maxMeters + 1000 {
				if m.Add(&Limit{Type: ProducerByteRate, Value: 1, ClientID: fmt.Sprint(round, i)}, float64(used)) > 0 {
					throttled++
				}
			}
			return throttled
		}
		if n := use(1, 1); len(m.spent) > maxMeters+int(ConnectionCreationRate) || n != 1000-int(quotaWindow.Seconds()) {
			t.Errorf("%d meters, %d clients throttled: those above the limit share one", len(m.spent), n)
		}
		time.Sleep(quotaWindow + maxSharedThrottle)
		if n := use(2, 1); len(m.spent) > maxMeters+int(ConnectionCreationRate) || n > 1000 {
			t.Errorf("later: %d meters, %d clients throttled", len(m.spent), n)
		}
	})
}

func TestAtOnce(t *testing.T) {
	for _, test := range []struct {
		limit      Limit
		most, want int
	}{
		{Limit{}, 1000, 1000},
		{Limit{Type: ConsumerByteRate, Value: 10}, 1000, 100},
		{Limit{Type: ConsumerByteRate, Value: 1e300}, 1000, 1000},
		{Limit{Type: ConsumerByteRate}, 1000, 1},
	} {
		if got := test.limit.AtOnce(test.most); got != test.want {
			t.Errorf("%+v: %d of %d, wanted %d", test.limit, got, test.most, test.want)
		}
	}
}
