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
}

// goneEntities returns the entities that have left the program without a declared reason.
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
	return slices.DeleteFunc(slices.Compact(known), func(name string) bool { return explained[Item{Kind: Entity, Name: name}] })
}
