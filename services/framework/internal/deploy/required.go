package deploy

import (
	"fmt"
	"slices"
	"strings"
)

// reportRequired rejects a reaction that begins to need a member which its waiting inputs lack, because it would park
// them. A first release only gets a note: it breaks nothing that has worked, and its operator can drop such inputs.
func (c *comparison) reportRequired(was, now Read) {
	if was.equal(now.Event) && slices.Equal(was.Pointers, now.Pointers) {
		return
	}
	for _, member := range now.Layout.Required() {
		probe := &Probe{Input: now.Input, layout: now.Layout, required: member}
		text := fmt.Sprintf("waiting inputs of %s lack %s, so the release parks them", now.Input, member)
		if c.isNew() {
			c.noteIf(probe, "%s", text)
		} else if !was.hasRequired(member, now) {
			c.rejectIf(probe, text, "correct the member's name, or give its field the tag `json:\",omitempty\"` to accept a zero")
		}
	}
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
