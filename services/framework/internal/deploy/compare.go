package deploy

import (
	"slices"
	"time"
)

// A Program is a release with all that is known about its past.
type Program struct {
	Components []Component
	// Directories are the entities that have a state in the program's data directory.
	Directories []string
	// Outsiders returns the components in the log that the program does not have, as far as it may read them.
	// The Release of each is its latest one. Only a few changes need them.
	Outsiders func() []Component
	// IsPlan adds the checks that would slow down the start of every instance.
	IsPlan bool
}

// A Component is one part of a Program.
type Component struct {
	Release Description
	// Past has the earlier releases in the order of their last starts. It is empty for a new component.
	Past []Description
	// DeployedAt is when the last release of an outsider was recorded.
	DeployedAt time.Time
	// RanUntil is when the starting instance has stopped running this release. It is zero if the instance's directory is
	// new or has had another release last, and in a plan.
	RanUntil time.Time
	// Writer is the service whose decisions are in the component's topic, or "" if none is known.
	Writer string
	// Trimmed says that a folded topic has lost its oldest events.
	Trimmed bool
	// Events is the number of retained records in the folded topics.
	Events int64
	// IsEmpty says that an entity has never stored an event.
	IsEmpty bool
	// Records has the number of retained records in each topic that the release reads, if it is known.
	Records map[string]int64
	// Retention describes each of ProjectedTopics, and AcceptedRetention has those that the release accepts with a limit.
	Retention         map[string]Retention
	AcceptedRetention []string
	// IsExternal says that the rows are in a database which the instances share.
	IsExternal bool
	// Stored has the conditions for which the state in the instance's directory was folded.
	Stored []Item
	// KeptStarts are the reactions that have begun before their StartAt.
	KeptStarts []Input
	// Unstarted is empty for an entity that has run and has lost its checkpoints, because nothing says which of its
	// reactions are new.
	Unstarted []Unstarted
	// FinishedBackfills have gone through all partitions. EndedBackfills have also been left out by a release since.
	FinishedBackfills, EndedBackfills []string
}

// IsDeployed reports whether the release is the one that started last. It has then passed the
// check, so a restart never waits for a probe.
func (c Component) IsDeployed() bool {
	return c.knowsPreviousRelease() && c.latest().ID() == c.Release.ID()
}

// knowsPreviousRelease reports whether the log has the declarations of the release that started last.
func (c Component) knowsPreviousRelease() bool { return len(c.Past) > 0 && !c.latest().partial }

// KeepsState reports whether the instances go on with the state that the previous release has folded.
func (c Component) KeepsState() bool {
	return len(c.Past) > 0 && c.Release.refoldReason(c.latest()) == ""
}

func (c Component) latest() Description { return c.Past[len(c.Past)-1] }

func (c Component) isNew() bool { return len(c.Past) == 0 && c.Writer != c.Release.Name }

// isRollback reports whether the release has run before.
func (c Component) isRollback() bool {
	id := c.Release.ID()
	return slices.ContainsFunc(c.Past, func(old Description) bool { return old.ID() == id })
}

// isRunning reports whether the entity is in use and all its releases have a declaration. An instance may then
// use that at any time, whatever the events say. Otherwise it may be that of a release which has stored nothing.
func (c Component) isRunning(declares func(Description) bool) bool {
	return !c.IsEmpty && !slices.ContainsFunc(c.Past, func(old Description) bool { return !declares(old) })
}

func (c Component) isUnrelatedTo(name string) bool {
	return slices.Contains(c.retiredAfter(-1), Item{Kind: Entity, Name: name})
}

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
	if p.Outsiders == nil {
		p.Outsiders = func() []Component { return nil }
	}
	results := make([]Findings, len(p.Components))
	for i, component := range p.Components {
		c := comparison{Component: component}
		if c.IsDeployed() {
			c.compareStarts(p) // A description does not show a new reaction to foreign records.
		} else {
			c.compareIdentity(p)
			if len(c.findings) == 0 { // Otherwise the past is that of another component.
				c.comparePast()
				c.compareStarts(p)
				c.compareOutsideReaders(p)
				c.compareOutsideWriters(p)
				c.reportNew(p)
				c.reportPastEvents(p)
			}
		}
		c.compareConditions()
		c.compareParked(p)
		c.findings = append(c.findings, c.CheckRetention(c.Retention)...)
		for _, writer := range p.Components {
			c.compareWithWriter(writer)
		}
		for _, in := range c.KeptStarts {
			c.note("the reaction to %s keeps the start that it had first, which is before its StartAt", in)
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
	c.compareOutbox()
	c.compareBackfills()
	c.compareReads()
	old, now := c.latest(), c.Release
	switch reason := now.refoldReason(old); {
	case reason == "":
	case !c.Trimmed:
		c.add(Finding{Verdict: Refold, Text: reason})
		c.reportRefold()
	case c.needsOtherVersion() || old.OwnRows() != now.OwnRows() && old.Rows != "":
		c.reject(reason+", but the state cannot be folded again without the oldest events", "keep the types and the version of the previous release")
	default:
		c.note("%s, but the log has lost its oldest events, so each instance keeps its state", reason)
	}
}

// needsOtherVersion reports whether the release cannot use a state with the previous one's version. A release
// without a version takes any, and leaves it as it is for a rollback.
func (c *comparison) needsOtherVersion() bool {
	old, now := c.latest().Version, c.Release.Version
	return now != 0 && now != old && (old != 0 || !c.isRollback())
}

// reportRefold says what the release makes of the events that it folds again.
func (c *comparison) reportRefold() {
	now := c.Release
	if now.Topic == "" {
		for _, r := range now.Reads {
			c.reportMissing(r.Input, r.Event)
		}
	}
	for _, name := range names(now.Events) {
		c.reportMissing(Input{now.Topic, name}, now.Events[name])
	}
}

func (c *comparison) reportMissing(in Input, e Event) {
	for _, member := range e.Members {
		if !e.Custom && nameOf(member) != "" && !e.Members.mayOmit(member) {
			c.noteIf(&Probe{Input: in, lacks: Members{member}}, "stored events of %s lack %s, which the release reads as zero", in, nameOf(member))
		}
	}
}

// HasRunBefore reports whether the program returns to an earlier release.
func (p Program) HasRunBefore() bool {
	return slices.ContainsFunc(p.Components, func(c Component) bool { return !c.IsDeployed() }) &&
		!slices.ContainsFunc(p.Components, func(c Component) bool { return !c.isRollback() })
}

// Rollback returns why the releases that started last would be rejected once the program has run, and false if none
// has started. A finding with a probe holds once matching events are stored.
func Rollback(p Program) (results []Findings, found bool) {
	back := Program{Components: slices.Clone(p.Components), Outsiders: p.Outsiders}
	for i, c := range p.Components {
		if found = found || len(c.Past) > 0; len(c.Past) == 0 {
			back.Components[i] = Component{}
		} else if !c.IsDeployed() {
			back.Components[i].Release, back.Components[i].Past = c.latest(), append(slices.Clip(c.Past), c.Release)
			back.Components[i].IsEmpty = false
		}
		back.Components[i].Retention, back.Components[i].Unstarted = nil, nil
	}
	results = Compare(back)
	for i, component := range back.Components {
		if c := (comparison{Component: component}); c.Release.partial { // Only its event types are known for certain.
			c.compareEvents()
			results[i] = c.findings
		}
		results[i] = slices.DeleteFunc(results[i], func(f Finding) bool {
			// The release cannot start a call or a timer that it does not declare.
			isOfOlderRelease := f.If != nil && (f.If.Fact == Pending || f.If.Fact == Unfit) && !has(p.Components[i].Release.Outbox, f.If.Effect)
			// Only its own code could tell what the previous release parks.
			return f.Verdict != Rejected || isOfOlderRelease || f.If != nil && f.If.Fact == Parked
		})
	}
	return results, found
}
