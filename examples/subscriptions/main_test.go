package main

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/frameworktest"
)

const day = 24 * time.Hour

var (
	lastOfJanuary   = time.Date(2031, time.January, 31, 0, 0, 0, 0, time.UTC)
	february, march = Charge{"ada", "2031-02", 900}, Charge{"ada", "2031-03", 900}
)

func accept(context.Context, string, Charge) (bool, error) { return true, nil }

func TestSlowProvider(t *testing.T) {
	frameworktest.For(t, subscriptions(accept)).At(lastOfJanuary).
		When("ada", "subscribe", subscribed{900}).
		WhenTimePasses(30*day).Then(billed(february), overdue(february), billed(march)).
		ThenCalls("ada", "charge", february, march).
		WhenCalled().Then(paid(february), paid(march)).
		ThenTimers("ada", "remind")
}

func TestDeclinedCharge(t *testing.T) {
	decline := func(context.Context, string, Charge) (bool, error) { return false, nil }
	frameworktest.For(t, subscriptions(decline)).At(lastOfJanuary).
		When("ada", "subscribe", subscribed{900}).
		WhenTimePasses(day).Then(billed(february)).
		WhenCalled().Then(declined(february)).
		WhenTimePasses(grace).Then(overdue(february)).
		ThenCalls("ada", "charge").ThenState("ada", Subscription{Active: true, Cents: 900, Owed: 900})
}

func TestCancelAndReturn(t *testing.T) {
	frameworktest.For(t, subscriptions(accept)).At(lastOfJanuary).
		When("ada", "subscribe", subscribed{900}).
		When("ada", "subscribe", subscribed{900}).ThenRefused("active").
		WhenTimePasses(day).Then(billed(february)).
		When("ada", "cancel", nil).ThenTimers("ada", "renew").
		WhenCalled().Then(paid(february)).
		When("ada", "subscribe", subscribed{900}).
		WhenTimePasses(28 * day).Then(billed(march))
}

func TestChargeThatCannotSucceed(t *testing.T) {
	err := errors.New("unknown customer")
	frameworktest.For(t, subscriptions(func(context.Context, string, Charge) (bool, error) {
		return false, framework.Permanent(err)
	})).At(lastOfJanuary).
		When("ada", "subscribe", subscribed{900}).
		WhenTimePasses(day).WhenCalled().Then(declined(february))
}
