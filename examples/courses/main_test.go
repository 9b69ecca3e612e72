package main

import (
	"testing"
	"time"

	"github.com/stela-db/stela/services/framework/frameworktest"
)

var oneSeat = Defined{Seats: 1, Until: frameworktest.Start.Add(time.Hour)}

func TestLastSeat(t *testing.T) {
	frameworktest.For(t, courses()).
		When("go", "define", oneSeat).Then(oneSeat).
		When("go", "define", oneSeat).ThenRefused("exists").
		When("go", "subscribe", Subscribed{"ada"}).Then(Subscribed{"ada"}).
		When("go", "subscribe", Subscribed{"bob"}).ThenRefused("no-seat")
}

func TestDeadline(t *testing.T) {
	frameworktest.For(t, courses()).
		When("go", "define", oneSeat).
		WhenTimePasses(59*time.Minute).Then().
		WhenTimePasses(time.Minute).Then(Closed{}).
		When("go", "subscribe", Subscribed{"ada"}).ThenRefused("not-open")
}

func TestLateTimer(t *testing.T) {
	frameworktest.For(t, courses()).
		When("go", "define", oneSeat).
		At(oneSeat.Until). // The timer has not fired yet, as after an outage.
		When("go", "subscribe", Subscribed{"ada"}).ThenRefused("not-open")
}
