package deploy

import (
	"fmt"
	"slices"
	"strings"
)

// reportRequired rejects a reaction that begins to need a member which its inputs may lack, because it would park them.
// With goesBack, it also checks the members that the reaction has needed before.
func (c *comparison) reportRequired(p Program, was, now Read, goesBack bool) {
	if !goesBack && was.equal(now.Event) && slices.Equal(was.Pointers, now.Pointers) {
		return
	}
	for _, member := range now.Layout.Required() {
		if goesBack || !was.hasRequired(member, now) {
			c.checkRequired(p, was, now, member)
		}
	}
}

func (c *comparison) checkRequired(p Program, was, now Read, member string) {
	const remedy = "correct the member's name, or give its field the tag `json:\",omitempty\"` to accept a zero"
	probe := Probe{Input: now.Input, layout: now.Layout, required: member}
	text := fmt.Sprintf("events of %s lack %s, and the release parks such inputs", now.Input, member)
	if c.isNew() { // It breaks nothing that has worked, and its operator can drop such inputs.
		c.noteIf(&probe, "%s", text)
		return
	}
	writer, isInside := writerOf(p.Components, now.Topic)
	if !isInside && c.Records[now.Topic] > 0 {
		writer, _ = writerOf(p.Outsiders(), now.Topic)
	}
	switch {
	case isInside && c.isRollback(): // The writer returns too, so its latest events say nothing about the next ones.
		c.rejectIf(&probe, text, remedy)
	case len(writer.Past) > 0 && !writer.IsEmpty && writer.latest().Events[now.Type].lacks(member):
		c.reject(fmt.Sprintf("the running release of %s writes %s without %s, and this one parks such inputs", writer.Release.Label(), now.Input, member), remedy)
	case p.IsPlan && was.Input == now.Input && !was.Members.Has(member) && !c.isRollback():
		// The writer may be rolled back to the form of any stored event. A later release can take that risk by removing the tag.
		// A start leaves this to the plan, because the instance would not be ready until it had read the whole topic.
		probe.All = true
		c.rejectIf(&probe, text, remedy)
	default:
		older := probe
		probe.Newest, older.All = true, true
		if c.rejectIf(&probe, text, remedy); p.IsPlan {
			c.noteIf(&older, "older events of %s lack %s, so their writer must not be rolled back to a release without it", now.Input, member)
		}
	}
}

func writerOf(components []Component, topic string) (Component, bool) {
	if i := slices.IndexFunc(components, func(c Component) bool { return c.Release.Topic == topic }); i >= 0 {
		return components[i], true
	}
	return Component{}, false
}

// lacks reports whether new events of the type have the object that a member belongs in, but not the member.
func (e Event) lacks(name string) bool {
	object := strings.ToLower(name[:strings.LastIndex(name, ".")+1])
	isNeighbor := func(member string) bool {
		rest, found := strings.CutPrefix(strings.ToLower(nameOf(member)), object)
		return found && strings.IndexAny(rest, "[{") != 0 && rest != ""
	}
	return !e.Custom && e.Becomes == "" && !e.Members.Has(name) && slices.ContainsFunc(e.Members, isNeighbor)
}

// reportOmitted names the members that a reaction needs and that its writer leaves out when they are zero.
func (c *comparison) reportOmitted(r Read, written Event) {
	for _, member := range written.Members {
		isMember := func(required string) bool { return strings.EqualFold(required, nameOf(member)) }
		if isOptional(member) && slices.ContainsFunc(r.Layout.Required(), isMember) {
			c.note("the writer of %s leaves out a zero %s, and the release parks such inputs unless its field has the tag `json:\",omitempty\"`", r.Input, nameOf(member))
		}
	}
}

// hasRequired reports whether a reaction of an earlier release has needed a member that a later one needs.
func (r Read) hasRequired(name string, later Read) bool {
	hasLostTag := slices.ContainsFunc(r.Members, func(member string) bool {
		return isWithin(nameOf(member), name) && isOptional(member) && !slices.Contains(later.Members, member)
	})
	return r.Members.Has(name) && !r.Custom && !hasLostTag && !slices.Contains(r.Pointers, name)
}

// MatchesRequired reports whether an event's JSON lacks the required member that the probe looks for, if there is one.
func (p *Probe) MatchesRequired(data []byte) bool {
	if p.layout == nil {
		return true
	}
	missing, _ := p.layout.Missing(data)
	return slices.Contains(missing, p.required)
}
