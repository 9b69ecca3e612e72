package main

import (
	"testing"

	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/framework/frameworktest"
)

func TestForget(t *testing.T) {
	ada := Joined{personal.Of("ada@example.com")}
	frameworktest.For(t, members(nil)).
		When("m1", "join", ada).Then(ada).
		When("m1", "join", ada).ThenRefused("exists").
		WhenForgotten("m1").ThenState("m1", Member{Joined: Joined{personal.Forgotten[string]()}}).
		When("m1", "join", ada).ThenState("m1", Member{Joined: ada})
}

func TestWelcome(t *testing.T) {
	sent := map[string]bool{}
	frameworktest.For(t, members(func(_, to string) error { sent[to] = true; return nil })).
		When("m1", "join", Joined{personal.Of("ada@example.com")}).
		When("m2", "join", Joined{personal.Of("bob@example.com")}).
		WhenForgotten("m2").
		WhenCalled().Then(Welcomed{}, Welcomed{})
	if len(sent) != 1 || !sent["ada@example.com"] {
		t.Errorf("sent mail to %v", sent)
	}
}
