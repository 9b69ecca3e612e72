// Package frameworktest tests an entity or a read model in the style of Given, When, Then. It runs
// on framework.Core, so it needs no server and no disk, and time passes only when a test says so.
//
//	frameworktest.For(t, courses).
//		Given("go-101", Defined{Seats: 1, Until: frameworktest.Start.Add(time.Hour)}).
//		When("go-101", "subscribe", Subscribed{"ann"}).Then(Subscribed{"ann"}).
//		When("go-101", "subscribe", Subscribed{"bob"}).ThenRefused("no-seat").
//		WhenTimePasses(time.Hour).Then(Closed{})
//
// Every case runs three times side by side: as written, with every input twice, and with the state
// lost and rebuilt from the log around every step. All three must meet each expectation and end
// each step with the same state. This finds handlers and folds that depend on a clock, on chance
// or on a variable outside the state.
//
// [Simulate] runs several components together, with random inputs and faults, and checks an invariant.
package frameworktest
