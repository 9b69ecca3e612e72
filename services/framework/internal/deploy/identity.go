package deploy

import (
	"fmt"
	"slices"
)

// compareIdentity rejects an entity that would start over although it has run under another name or
// with another topic.
func (c *comparison) compareIdentity(p Program) {
	const harm = "so it would start without its streams and act on all past inputs again"
	now := c.Release
	if now.Topic == "" { // A read model has no effects, and builds its rows under any name.
		return
	}
	if c.Writer != "" && c.Writer != now.Name {
		c.reject(fmt.Sprintf("topic %s has the events of service %q, which this one would skip", now.Topic, c.Writer),
			fmt.Sprintf("add c.RenamedFrom(%q) if it is the same entity", c.Writer))
		return
	}
	if len(c.Past) > 0 {
		switch old := c.latest(); {
		case old.Name != "" && old.Name != now.Name:
			c.reject(fmt.Sprintf("its directory or checkpoints are those of entity %s, %s", old.Name, harm),
				fmt.Sprintf("add c.RenamedFrom(%q), or give a new service its own directory", old.Name))
		case old.Topic != "" && old.Topic != now.Topic:
			c.reject(fmt.Sprintf("its events are in topic %s and not in %s, %s", old.Topic, now.Topic, harm),
				fmt.Sprintf("keep the topic with c.SetTopic(%q, partitions)", old.Topic))
		}
	}
	if !c.isNew() {
		return
	}
	for _, name := range p.goneEntities() {
		c.reject(fmt.Sprintf("entity %s is gone and this one is new, %s", name, harm),
			fmt.Sprintf("add c.RenamedFrom(%q), or c.UnrelatedTo(%[1]q) if it is another entity", name))
	}
	if len(c.findings) > 0 || !c.MayRepeatCalls() {
		return
	}
	for _, outsider := range p.Outsiders() {
		if other := outsider.Release; now.continues(other) && !outsider.IsEmpty && !c.isUnrelatedTo(other.Name) {
			c.reject(fmt.Sprintf("it is new but has the events, reactions and calls of entity %s, so it would repeat the calls for all past inputs", other.Name),
				fmt.Sprintf("add c.RenamedFrom(%q), or c.UnrelatedTo(%[1]q) if it is another entity", other.Name))
		}
	}
}

// reportNew names the entities that a new one may have been. Another program may declare the same types, so that is no reason to reject it.
func (c *comparison) reportNew(p Program) {
	if !c.isNew() {
		return
	}
	if c.add(Finding{Verdict: New, Text: "no earlier release has had this name"}); !p.IsPlan {
		return
	}
	for _, outsider := range p.Outsiders() {
		if other := outsider.Release; includes(c.Release.Events, other.Events) && !outsider.IsEmpty && !c.isUnrelatedTo(other.Name) {
			c.note("it has all event types of entity %s, but starts without its streams unless you add c.RenamedFrom(%q)", other.Label(), other.Name)
		}
	}
}

// MayRepeatCalls reports whether the component is a new entity with calls and past inputs.
func (c Component) MayRepeatCalls() bool {
	return c.isNew() && len(c.Release.allCalls()) > 0 && slices.ContainsFunc(c.Release.Reads, func(r Read) bool { return c.Records[r.Topic] > 0 })
}

// continues reports whether d has all event types, reactions and calls of an entity that has some of each.
func (d Description) continues(old Description) bool {
	isGone := func(r Read) bool {
		_, kept := d.read(r.Input)
		return !kept && r.Topic != old.Topic // An entity's own topic is renamed with it.
	}
	return includes(d.Events, old.Events) && includes(d.allCalls(), old.allCalls()) && len(old.Reads) > 0 && !slices.ContainsFunc(old.Reads, isGone)
}

// includes reports whether part has names, and whole has all of them.
func includes[V any](whole, part map[string]V) bool {
	return len(part) > 0 && !slices.ContainsFunc(names(part), func(name string) bool { return !has(whole, name) })
}

// goneEntities returns the entities that have left the program without a declared or evident reason.
func (p Program) goneEntities() []string {
	known, explained := slices.Clone(p.Directories), map[Item]bool{}
	for _, c := range p.Components {
		explained[Item{Kind: Entity, Name: c.Release.Name}] = true
		for _, item := range c.retiredAfter(-1) {
			explained[item] = true
		}
		for _, old := range c.Past {
			known = append(known, old.Siblings...)
		}
	}
	slices.Sort(known)
	return slices.DeleteFunc(slices.Compact(known), func(name string) bool {
		return explained[Item{Kind: Entity, Name: name}] || slices.ContainsFunc(p.Outsiders(), func(other Component) bool {
			return other.Release.Name == name && (other.IsEmpty || slices.ContainsFunc(other.Past, p.hasSiblingOf) && !p.hasSiblingOf(other.Release))
		})
	})
}

// hasSiblingOf reports whether a release has run with one of the program's entities. An entity
// that has since started without them lives on in another program.
func (p Program) hasSiblingOf(release Description) bool {
	return slices.ContainsFunc(p.Components, func(c Component) bool { return slices.Contains(release.Siblings, c.Release.Name) })
}
