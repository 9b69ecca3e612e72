package frameworktest

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"pgregory.net/rapid"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
)

// A declaration is a handler or an event type of a component.
type declaration struct {
	component string
	kind      string // the framework's function that declares it
	topic     string // only of On and Project
	name      string
}

func (d declaration) String() string {
	text := fmt.Sprintf("%s: %s %q", d.component, d.kind, d.name)
	if d.topic != "" {
		text += " of topic " + d.topic
	}
	return text
}

func declarationsOf(c framework.Component) (all []declaration) {
	d := c.Definition()
	add := func(kind, topic string, names ...string) {
		for _, name := range names {
			all = append(all, declaration{d.Name, kind, topic, name})
		}
	}
	subscription := "Project"
	if d.Topic != "" {
		subscription = "On"
		add("Command", "", c.Commands()...)
		add("Event", "", slices.Collect(maps.Keys(d.Decoders[d.Topic].Types))...)
	}
	for topic, types := range d.Subscriptions() {
		add(subscription, topic, types...)
	}
	add("Timer", "", d.TimerNames()...)
	for _, effect := range d.Calls() {
		add("Call", "", effect.Name)
	}
	return all
}

// A coverage has the declarations that any run has reached.
type coverage map[declaration]bool

func (c coverage) reach(s *service, kind, topic, name string) {
	c[declaration{s.name, kind, topic, name}] = true
}

// reachFolds notes the folds that get a record.
func (c coverage) reachFolds(services []*service, r *client.Record) {
	eventType, _ := r.LastHeader(event.HeaderType)
	for _, s := range services {
		if s.newest().Topic == r.Topic {
			c.reach(s, "Event", "", string(eventType))
		} else {
			c.reach(s, "Project", r.Topic, string(eventType))
		}
	}
}

// report lists what no run has reached. It fails the test for a handler that no run can reach, because
// the entity that writes its topic has no such event.
func (c coverage) report(t rapid.TB, system System) {
	t.Helper()
	var declared []declaration
	written := map[string][]string{} // the event types of each entity's topic
	for _, component := range slices.Concat(system.Components, system.Upgrades) {
		declared = append(declared, declarationsOf(component)...)
		d := component.Definition()
		written[d.Topic] = slices.AppendSeq(written[d.Topic], maps.Keys(d.Decoders[d.Topic].Types))
	}
	slices.SortFunc(declared, func(a, b declaration) int { return strings.Compare(a.String(), b.String()) })
	var unreached []string
	for _, d := range slices.Compact(declared) {
		if c[d] {
			continue
		}
		unreached = append(unreached, d.String())
		types := slices.Compact(slices.Sorted(slices.Values(written[d.topic])))
		if len(types) > 0 && !slices.Contains(types, d.name) && d.name != "" && d.name != client.TruncatedType {
			t.Errorf("%v never runs: use one of the types %q, or generate the Event if another program writes it", d, types)
		}
	}
	if len(unreached) > 0 {
		t.Logf("no run has reached:\n  %s", strings.Join(unreached, "\n  "))
	}
}
