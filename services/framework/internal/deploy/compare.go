package deploy

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// A Program is a release with all that is known about its past.
type Program struct {
	Components []Component
	// Directories are the entities that have a state in the program's data directory.
	Directories []string
}

// A Component is one part of a Program.
type Component struct {
	Release Description
	// Past has the earlier releases in the order of their last starts. It is empty for a new component.
	Past []Description
	// Writer is the service whose decisions are in the component's topic, or "" if none is known.
	Writer string
	// Trimmed says that a folded topic has lost its oldest events.
	Trimmed bool
	// Records has the number of retained records in each input topic.
	Records map[string]int64
	// Starts has the StartAt with which each added reaction began, or nil if it had none.
	Starts map[Input]*time.Time
	// Outsiders are the latest releases of the entities in the log that the program does not have. They are
	// needed only if MayRepeatCalls.
	Outsiders []Description
}

// IsDeployed reports whether the release is the one that started last. It has then passed the
// check, so a restart never waits for a probe.
func (c Component) IsDeployed() bool {
	return len(c.Past) > 0 && !c.latest().partial && c.latest().ID() == c.Release.ID()
}

func (c Component) latest() Description { return c.Past[len(c.Past)-1] }

func (c Component) isNew() bool { return len(c.Past) == 0 && c.Writer != c.Release.Name }

// retiredAfter returns what the releases after a past one have retired. The line that retires
// something can thus be deleted once it has been deployed.
func (c Component) retiredAfter(index int) []Item {
	retired := slices.Clone(c.Release.Retired)
	for _, later := range c.Past[index+1:] {
		retired = append(retired, later.Retired...)
	}
	return retired
}

// A comparison collects the findings of one component.
type comparison struct {
	Component
	findings Findings
}

// Compare returns the findings of each of the program's components.
func Compare(p Program) []Findings {
	results := make([]Findings, len(p.Components))
	for i, component := range p.Components {
		c := comparison{Component: component}
		if !c.IsDeployed() {
			c.compareIdentity(p)
			if len(c.findings) == 0 { // Otherwise the past is that of another component.
				c.comparePast()
				c.countPastInputs()
			}
		}
		for _, writer := range p.Components {
			c.compareWithWriter(writer.Release)
		}
		results[i] = c.findings
	}
	return results
}

func (c *comparison) comparePast() {
	if len(c.Past) == 0 {
		return
	}
	c.compareEvents()
	c.compareEffects(Call, "calls in flight would be repeated under new keys")
	c.compareEffects(Timer, "timers that have fired could fire again")
	c.compareReads()
	old, now := c.latest(), c.Release
	switch reason := now.refoldReason(old); {
	case reason == "":
	case !c.Trimmed:
		c.add(Finding{Verdict: Refold, Text: reason})
	case old.Version != now.Version || old.Rows != now.Rows && old.Rows != "":
		c.reject(reason+", but the state cannot be folded again without the oldest events", "keep the types and the version of the previous release")
	default:
		c.note("%s, but the log has lost its oldest events, so each instance keeps its state", reason)
	}
}

// compareEffects rejects a new call or timer that may be an old one under another name.
func (c *comparison) compareEffects(kind Kind, harm string) {
	now, word := c.Release.effects(kind), strings.ToLower(string(kind))
	if c.latest().Rows == "" {
		if len(now) > 0 {
			c.note("the previous release has not recorded its %ss, so a renamed one cannot be noticed", word)
		}
		return
	}
	added := slices.DeleteFunc(names(now), func(name string) bool {
		return slices.ContainsFunc(c.Past, func(old Description) bool { return has(old.effects(kind), name) })
	})
	before := len(c.findings)
	for i, old := range c.Past {
		for _, name := range names(old.effects(kind)) {
			switch byStream, kept := now[name]; {
			case slices.Contains(c.retiredAfter(i), Item{Kind: kind, Name: name}):
			case kept && kind == Call && byStream != old.Calls[name]:
				c.reject(fmt.Sprintf("call %s has gained or lost KeyedByStream, so %s", name, harm),
					fmt.Sprintf("undo that; or, once none is pending, give the call a new name and add c.RetireCall(%q)", name))
			case !kept && len(added) > 0:
				c.reject(fmt.Sprintf("%s %s is gone and %s is new, so %s", word, name, strings.Join(added, " or "), harm),
					fmt.Sprintf("add c.Rename%s(%q, %q), or c.Retire%[1]s(%[2]q) if they are unrelated", kind, name, added[0]))
			}
		}
	}
	if len(c.findings) > before {
		return
	}
	for _, name := range added {
		c.note("the new %s %s also applies to existing streams", word, name)
	}
	for _, name := range names(c.latest().effects(kind)) {
		if !has(now, name) {
			c.note("%s %s is gone, and pending ones are given up", word, name)
		}
	}
}

// Rollback returns what the release that started last would find once the component's release has run,
// and false if none has started. A finding with a probe holds once a matching event is stored.
func Rollback(component Component) (Findings, bool) {
	if component.IsDeployed() {
		return nil, true
	}
	if len(component.Past) == 0 {
		return nil, false
	}
	c := comparison{Component: component}
	c.Release, c.Past = component.latest(), append(slices.Clip(component.Past), component.Release)
	if c.Release.partial { // Only its event types are known for certain.
		c.compareEvents()
	} else {
		c.comparePast()
	}
	return slices.DeleteFunc(c.findings, func(f Finding) bool { return f.Verdict != Rejected }), true
}
