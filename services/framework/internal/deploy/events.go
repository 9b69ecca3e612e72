package deploy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// compareEvents rejects a release that cannot read what a past one may have appended.
func (c *comparison) compareEvents() {
	now, latest := c.Release, c.latest()
	if len(now.Events) == 0 || len(latest.Events) == 0 { // A plain Definition does not declare them.
		return
	}
	added := slices.DeleteFunc(names(now.Events), func(name string) bool { return has(latest.Events, name) })
	for i, old := range c.Past {
		for _, name := range names(old.Events) {
			if c.isChecked(name) {
				continue
			}
			if has(now.Events, name) {
				c.compareMembers(name, old.Events[name], c.retiredAfter(i))
				continue
			}
			remedy := fmt.Sprintf("declare it again, or add c.RetireEvent(%q) to skip them", name)
			if len(added) > 0 {
				remedy = fmt.Sprintf("add c.RenameEvent(%q, %q), or c.RetireEvent(%[1]q) to skip them", name, added[0])
			}
			c.rejectIf(&Probe{Input: Input{now.Topic, name}}, fmt.Sprintf("stored events have the type %s, which the release does not declare", name), remedy)
		}
	}
	for _, name := range added {
		c.note("event %s is new, so instances of the previous release park a stream that gets one", name)
	}
}

// isChecked reports whether the previous release has passed the check with the same declaration of an
// event type, or also without one. One change would otherwise make all later releases read the whole topic.
func (c *comparison) isChecked(name string) bool {
	was, wasDeclared := c.latest().Events[name]
	now, isDeclared := c.Release.Events[name]
	return wasDeclared == isDeclared && was.equal(now)
}

func (c *comparison) compareMembers(name string, was Event, retired []Item) {
	now := c.Release.Events[name]
	if member, retyped := was.Members.retyped(now.Members); retyped || was.Custom != now.Custom && len(was.Members) > 0 && len(now.Members) > 0 {
		c.rejectIf(&Probe{Input: Input{c.Release.Topic, name}, Unreadable: true},
			fmt.Sprintf("stored events of type %s do not fit the release's Go type for %s", name, cmp.Or(member, "them")),
			fmt.Sprintf("declare the new Go type under a new event name, and add framework.Upcast(c, %q, func(e Old) New {...})", name))
	}
	added := now.Members.without(was.Members)
	if now.Custom || c.isRollback() && len(added) == 0 { // A rollback ignores the members that were added after it.
		return
	}
	for _, member := range was.Members.without(now.Members) {
		if isRetired(retired, name, member) {
			continue
		}
		gone := nameOf(member)
		probe := &Probe{Input: Input{c.Release.Topic, name}, has: Members{member}}
		if c.isRollback() {
			probe.lacks = added
		} else if c.isRunning(func(old Description) bool { return old.Events[name].Members.Has(gone) }) {
			probe = nil
		}
		retire := fmt.Sprintf("add c.RetireMember(%q, %q) to ignore the stored values", name, gone)
		if from, to, found := likelyRename(member, was.Members, now.Members); found {
			c.rejectIf(probe, fmt.Sprintf("event %s seems to have renamed %s to %s, which the stored events lack", name, from, to),
				fmt.Sprintf("give the field %s the tag `json:%q`, or %s", to, from, retire))
		} else {
			c.rejectIf(probe, fmt.Sprintf("event %s has lost its member %s", name, gone), "keep the field, or "+retire)
		}
	}
}

// givenUp returns the required members of a read that its writer has had, and no longer writes.
func (c Component) givenUp(r Read) Members {
	now, isWritten := c.Release.Events[r.Type]
	if r.Topic != c.Release.Topic || !isWritten || now.Custom {
		return nil
	}
	return slices.DeleteFunc(r.Members.without(now.Members), func(member string) bool {
		wasWritten := slices.ContainsFunc(c.Past, func(old Description) bool { return old.Events[r.Type].Members.Has(nameOf(member)) })
		isNil := slices.ContainsFunc(r.Pointers, func(pointer string) bool {
			return isWithin(nameOf(member), pointer) && !now.Members.Has(pointer)
		})
		return isOptional(member) || isNil || !wasWritten && !isRetired(c.Release.Retired, r.Type, member)
	})
}

// compareOutsideReaders rejects a release that stops writing a member which another program reads.
func (c *comparison) compareOutsideReaders(p Program) {
	if len(c.Past) == 0 {
		return
	}
	for _, name := range names(c.Release.Events) {
		c.reportOutsideReadersOf(p, name)
		in, lost := Input{c.Release.Topic, name}, c.latest().Events[name].Members.without(c.Release.Events[name].Members)
		if len(lost) == 0 || c.Release.Events[name].Custom {
			continue
		}
		for _, reader := range p.Outsiders() {
			r, _ := reader.Release.read(in)
			for _, member := range c.givenUp(r) {
				if lost.Has(nameOf(member)) && !c.isUnrelatedTo(reader.Release.Name) {
					c.rejectForReader(reader, in, member)
				}
			}
		}
	}
}

// rejectForReader rejects a release that lacks a member, unless the instance has been running that release since the
// reader's began. It then only restarts during a rollout, and the reader gets no events that it did not get before.
func (c *comparison) rejectForReader(reader Component, in Input, member string) {
	text := fmt.Sprintf("%s in another program reads the member %s of %s, which new events lack",
		reader.Release.Label(), nameOf(member), in)
	if c.RanUntil.After(reader.DeployedAt) {
		c.add(Finding{Text: text, IsRestart: true})
		return
	}
	c.reject(text, fmt.Sprintf("first deploy that reader without the field or with the tag `json:\",omitempty\"`, "+
		"or add c.UnrelatedTo(%q) if it no longer runs", reader.Release.Name))
}

// reportOutsideReadersOf names the programs that read a replaced event type, and not the one that replaces it.
func (c *comparison) reportOutsideReadersOf(p Program, name string) {
	next := c.Release.Events[name].Becomes
	if next == "" {
		return
	}
	for _, reader := range p.Outsiders() {
		_, readsOld := reader.Release.read(Input{c.Release.Topic, name})
		if _, readsNew := reader.Release.read(Input{c.Release.Topic, next}); readsOld && !readsNew {
			c.note("%s in another program reads event %s and would skip %s, so deploy it first with both", reader.Release.Label(), name, next)
		}
	}
}

func isRetired(retired []Item, eventType, member string) bool {
	return slices.ContainsFunc(retired, func(item Item) bool {
		return item.Kind == Member && item.Event == eventType && isWithin(nameOf(member), item.Name)
	})
}

// likelyRename returns the JSON names in which a lost member differs from the new one that has its place
// among the changed members.
func likelyRename(member string, was, now Members) (from, to string, found bool) {
	added, place := now.without(was), slices.Index(was.without(now), member)
	if place >= len(added) {
		return "", "", false
	}
	before, after := strings.Split(pathOf(member), "."), strings.Split(pathOf(added[place]), ".")
	for i := range before {
		if len(before) == len(after) && !strings.EqualFold(before[i], after[i]) {
			from, to = strings.TrimRight(before[i], "[]{}"), strings.TrimRight(after[i], "[]{}")
			break
		}
	}
	return from, to, from != to
}
