package framework

import (
	"maps"
	"slices"
)

// Subscriptions returns the event types of On and Project by topic, for tests.
func (d *Definition) Subscriptions() map[string][]string {
	types := map[string][]string{}
	for topic, readers := range d.sources {
		types[topic] = slices.Sorted(maps.Keys(readers))
	}
	for topic, t := range d.trusted {
		types[topic] = slices.Sorted(maps.Keys(t.reactions))
	}
	return types
}

// TimerNames returns the names of the timers, for tests.
func (d *Definition) TimerNames() (names []string) {
	for _, t := range d.outboxTimers {
		names = append(names, t.name)
	}
	return names
}

// Calls returns the effects of NewCall, for tests. A change to an element changes the definition.
func (d *Definition) Calls() []Effect { return d.effects }
