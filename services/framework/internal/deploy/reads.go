package deploy

import (
	"cmp"
	"fmt"
	"slices"
)

func (in Input) String() string { return fmt.Sprintf("type %q of topic %s", in.Type, in.Topic) }

// compareReads checks the reactions and projections against those of the previous release.
func (c *comparison) compareReads() {
	for _, was := range c.latest().Reads {
		if now, kept := c.Release.read(was.Input); kept {
			c.compareRead(was, now)
			continue
		}
		c.note("%s is no longer read", was.Input)
		for _, r := range c.Release.Reads {
			if c.Release.Topic != "" && r.Type == was.Type && r.Start == nil && !c.hasRead(r.Topic) && !c.IsEmpty {
				c.reject(fmt.Sprintf("the reaction to %s has moved to topic %s, where copies of past inputs would take effect again", was.Input, r.Topic),
					fmt.Sprintf("keep the topic, or say where to begin with c.StartAt(%q, %q, start)", r.Topic, r.Type))
			}
		}
	}
}

// compareRead leaves the verdict to the stored events, because a reader may choose any of their members.
func (c *comparison) compareRead(was, now Read) {
	isReaction := c.Release.Topic != ""
	if member, retyped := was.Members.retyped(now.Members); retyped {
		c.rejectIf(&Probe{Input: now.Input, Newest: isReaction, Unreadable: true},
			fmt.Sprintf("stored events of %s do not fit the release's Go type for %s", now.Input, cmp.Or(member, "them")),
			"keep the previous type, or give the new one an UnmarshalJSON that reads both forms")
	}
	// A swap may take two releases, of which the first only adds a member.
	for _, old := range c.Past {
		first, _ := old.read(now.Input)
		gone := was.Members.without(now.Members)
		gone = gone.without(gone.without(first.Members))
		added := slices.DeleteFunc(now.Members.without(first.Members), func(member string) bool {
			return isOptional(member) && was.Members.Has(nameOf(member)) && !slices.Contains(was.Members, member) // A new tag accepts the zero.
		})
		if len(gone) == 0 || len(added) == 0 || now.Custom {
			continue
		}
		remedy := "keep the old field beside the new one"
		if from, to, found := likelyRename(gone[0], was.Members, now.Members); found {
			remedy = fmt.Sprintf("give the field %s the tag `json:%q`, or %s", to, from, remedy)
		} else if was.Members.Has(nameOf(added[0])) && !isOptional(added[0]) {
			remedy += ", or give the new one the tag `json:\",omitempty\"` to accept a zero"
		}
		c.rejectIf(&Probe{Input: now.Input, Newest: isReaction, has: gone, lacks: added},
			fmt.Sprintf("stored events of %s have %s where the release reads %s", now.Input, nameOf(gone[0]), nameOf(added[0])), remedy)
	}
}

func (c Component) hasRead(topic string) bool {
	return slices.ContainsFunc(c.Past, func(old Description) bool { return old.readsTopic(topic) })
}

// reportPastEvents says what a new or changed reader makes of the stored events. No comparison can rule out that
// another service, or this one under another name, has already made the calls for them.
func (c *comparison) reportPastEvents(p Program) {
	var previous Description
	if len(c.Past) > 0 {
		previous = c.latest()
	}
	if !c.isNew() && (len(c.Past) == 0 || previous.partial) {
		for _, r := range c.Release.Reads {
			c.reportCalls(r.Input)
		}
		return
	}
	for _, r := range c.Release.Reads {
		was, wasRead := previous.read(r.Input)
		isNew := !slices.ContainsFunc(c.Past, func(old Description) bool { _, found := old.read(r.Input); return found })
		goesBack := r.Start != nil && (isNew || was.Start == nil || r.Start.Before(*was.Start))
		switch {
		case c.Release.Topic != "":
			c.reportRequired(p, was, r, goesBack)
		case !wasRead || !was.equal(r.Event):
			c.reportMissing(r.Input, r.Event)
		}
		if c.Release.Topic != "" && (isNew || goesBack) {
			c.noteIf(&Probe{Input: r.Input, Skipped: true}, "unless this release or a later one has c.StartAt(%q, %q, time.Time{}), that reaction skips stored inputs", r.Topic, r.Type)
		}
		if goesBack || !wasRead { // A reaction that returns may catch up on the time without it.
			c.reportCalls(r.Input)
		}
	}
}

func (c *comparison) reportCalls(in Input) {
	if c.Release.hasCalls() {
		c.noteIf(&Probe{Input: in}, "stored events of %s may start calls", in)
	}
}

// compareWithWriter rejects a reader that has not followed a change of another component of its
// program. It would skip events or read zeros without any error.
func (c *comparison) compareWithWriter(component Component) {
	writer := component.Release
	for _, r := range c.Release.Reads {
		if _, isWritten := writer.Events[r.Type]; isWritten && r.Topic == writer.Renamed && r.Topic != writer.Topic {
			c.reject(fmt.Sprintf("it reads topic %s, but the renamed entity keeps its topic", r.Topic), fmt.Sprintf("read topic %q", writer.Topic))
		}
		if r.Topic != writer.Topic {
			continue
		}
		if r.Writer != "" && r.Writer == writer.Renamed {
			c.reject(fmt.Sprintf("it trusts the writer %s, but the renamed entity keeps its first name in the log", r.Writer),
				fmt.Sprintf("use c.Trust(%q, %q, ...)", r.Topic, writer.Name))
		}
		if old, found := c.replacedBy(r.Input, writer); found && !has(writer.Events, r.Type) {
			c.reject(fmt.Sprintf("it reads the type %s in place of %s, but %s does not declare it", r.Type, old, writer.Label()),
				fmt.Sprintf("keep %s%q, %q, ...)", c.readFunction(), r.Topic, old))
		}
		for _, name := range names(writer.Events) {
			if writer.Events[r.Type].Becomes == name || r.Type != "" && writer.Events[name].Becomes == r.Type {
				c.compareForms(r, writer, name)
			}
		}
		c.reportOmitted(r, writer.Events[r.Type])
		if c.IsDeployed() && component.IsDeployed() {
			continue
		}
		for _, member := range component.givenUp(r) {
			var probe *Probe
			if component.isRollback() && !isRetired(writer.Retired, r.Type, member) { // The reader may have come first.
				probe = &Probe{Input: r.Input, Newest: true, has: Members{member}}
			}
			c.rejectGivenUp(probe, r.Input, member)
		}
	}
}

func (c *comparison) rejectGivenUp(probe *Probe, in Input, member string) {
	c.rejectIf(probe, fmt.Sprintf("it reads the member %s of %s, which new events lack", nameOf(member), in),
		"remove the field, or give it the tag `json:\",omitempty\"` to accept a zero")
}

// compareOutsideWriters rejects a reader that begins to need a member which another program has retired. The
// writer's own check has only seen the readers of its time.
func (c *comparison) compareOutsideWriters(p Program) {
	previous := Description{}
	if len(c.Past) > 0 {
		previous = c.latest()
	}
	for _, r := range c.Release.Reads {
		was, _ := previous.read(r.Input)
		r.Members = slices.DeleteFunc(slices.Clone(r.Members), func(member string) bool { return slices.Contains(was.Members, member) })
		_, isInside := writerOf(p.Components, r.Topic)
		if previous.partial || r.Custom || len(r.Members) == 0 || isInside || c.Records[r.Topic] == 0 {
			continue
		}
		for _, writer := range p.Outsiders() {
			for _, member := range writer.givenUp(r) {
				if isRetired(writer.retiredAfter(-1), r.Type, member) { // Otherwise the writer may yet add it.
					c.rejectGivenUp(nil, r.Input, member)
				}
			}
		}
	}
}

// compareForms checks the reader of an event that is also stored as another type, after a rename or an upcast.
func (c *comparison) compareForms(r Read, writer Description, otherType string) {
	if _, isRead := c.Release.read(Input{r.Topic, otherType}); !isRead {
		c.reject(fmt.Sprintf("it reads %s, and would skip the events that are stored as %s", r.Input, otherType),
			fmt.Sprintf("add %s%q, %q, ...)", c.readFunction(), r.Topic, otherType))
	}
	own, other := writer.Events[r.Type], writer.Events[otherType]
	distinct := own.Members.without(other.Members)
	// One Go type may serve both forms if it has members of each, or if one form only adds to the other.
	if r.Custom || own.Custom || len(distinct) == 0 || len(distinct.without(r.Members)) < len(distinct) {
		return
	}
	for _, member := range r.Members.without(own.Members) {
		if other.Members.Has(nameOf(member)) && !isOptional(member) {
			c.reject(fmt.Sprintf("it reads the member %s of %s, but only %s has it, and an upcast does not apply to readers", nameOf(member), r.Input, otherType),
				fmt.Sprintf("read %s with its own Go type, or give the field the tag `json:\",omitempty\"` to accept a zero", r.Type))
		}
	}
}

// replacedBy returns a type of the writer that the previous release has read in place of a new input.
func (c *comparison) replacedBy(in Input, writer Description) (string, bool) {
	if len(c.Past) == 0 {
		return "", false
	}
	_, isOld := c.latest().read(in)
	for _, was := range c.latest().Reads {
		if _, kept := c.Release.read(was.Input); !isOld && !kept && was.Topic == in.Topic && has(writer.Events, was.Type) {
			return was.Type, true
		}
	}
	return "", false
}

func (c *comparison) readFunction() string {
	if c.Release.Topic == "" {
		return "Project(m, "
	}
	return "framework.On(c, "
}
