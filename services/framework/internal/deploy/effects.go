package deploy

import (
	"fmt"
	"slices"
	"strings"
)

// Effect returns the name under which events record a call or a timer, such as "call:charge".
func (k Kind) Effect(name string) string {
	if k == Call {
		return "call:" + name
	}
	return "timer:" + name
}

func (k Kind) word() string { return strings.ToLower(string(k)) }

// compareEffects rejects a new call or timer that may be an old one under another name.
func (c *comparison) compareEffects(kind Kind, harm string) {
	now, word := c.Release.effects(kind), kind.word()
	if c.latest().Rows == "" {
		if len(now) > 0 {
			c.note("the previous release has not recorded its %ss, so a renamed one cannot be noticed", word)
		}
		return
	}
	added := slices.DeleteFunc(names(now), func(name string) bool {
		return slices.ContainsFunc(c.Past, func(old Description) bool { return has(old.effects(kind), name) })
	})
	for i, old := range c.Past {
		for _, name := range names(old.effects(kind)) {
			switch byStream, kept := now[name]; {
			case slices.Contains(c.retiredAfter(i), Item{Kind: kind, Name: name}):
			case kept && kind == Call && byStream != old.Calls[name] && (i == len(c.Past)-1 || !has(c.latest().Calls, name)):
				c.rejectIfUsed(kind, name, []string{name}, fmt.Sprintf("call %s has gained or lost KeyedByStream, so %s", name, harm),
					fmt.Sprintf("undo that; or, once none is pending, give the call a new name and add c.RetireCall(%q)", name))
			case !kept && len(added) > 0:
				c.rejectIfUsed(kind, name, added, fmt.Sprintf("%s %s is gone and %s is new, so %s", word, name, strings.Join(added, " or "), harm),
					fmt.Sprintf("add c.Rename%s(%q, %q), or c.Retire%[1]s(%[2]q) if they are unrelated", kind, name, added[0]))
			}
		}
	}
	for _, name := range names(c.latest().effects(kind)) {
		switch {
		case has(now, name):
		case len(c.Release.outboxBeyond(Description{}, kind)) > 0 && !slices.Contains(c.Release.Retired, Item{Kind: kind, Name: name}):
			c.note("%s %s is gone", word, name) // compareChangeOver rejects the release if any are pending.
		default:
			c.note("%s %s is gone, and pending ones are given up", word, name)
		}
	}
}

// rejectIfUsed rejects the successors of a call or a timer, unless the events show that it has never started.
func (c *comparison) rejectIfUsed(kind Kind, name string, successors []string, text, remedy string) {
	if c.Trimmed || c.isRunning(func(old Description) bool { return has(old.effects(kind), name) }) {
		c.reject(text, remedy)
		return
	}
	c.rejectIf(&Probe{Effect: kind.Effect(name), Fact: Stored}, text, remedy)
	for _, successor := range successors {
		if kind == Call { // A call may be in flight without a record.
			c.rejectIf(&Probe{Effect: kind.Effect(successor), Fact: Starts}, text, remedy)
		}
	}
}

// replayEffects says what a refold does to the calls or timers of the stored events.
func (c *comparison) replayEffects(kind Kind) {
	for _, name := range names(c.Release.effects(kind)) {
		effect, subject := kind.Effect(name), kind.word()+" "+name
		if !slices.Contains(c.Release.Repeats, effect) {
			c.rejectRepeats(kind, name)
		}
		starts, isKept := subject+" starts for past events", has(c.latest().effects(kind), name)
		if !isKept {
			starts += fmt.Sprintf(", unless you add c.FromNowOn(%q), which can leave streams out for good; New%s needs no such line", name, kind)
		} else if kind == Timer {
			c.reportOverdue(name)
		}
		c.reportLeftOut(kind, name)
		if c.noteIf(&Probe{Effect: effect, Fact: Starts}, "%s", starts); kind == Call && isKept && !c.Release.Calls[name] {
			c.noteIf(&Probe{Effect: effect, Fact: StartsUnknown}, "the running release may be making those calls under other keys, so wait for them before you deploy")
		}
		if kind == Call {
			c.noteIf(&Probe{Effect: effect, Fact: Withdrawn}, "%s is given up in streams for which it may have been sent, so wait for it if its outcome matters", subject)
		}
		c.noteIf(&Probe{Effect: effect, Fact: Unmatched}, "as is usual once a fold or a condition has changed, stored outcomes of %s match none that the release would have started", subject)
		c.noteIf(&Probe{Effect: effect, Fact: Unclaimed}, "a finished %s that the release has not asked for may count for the stream's next one, which then does not run", subject)
		if c.IgnoresRecords && isKept {
			c.add(Finding{
				Text: "the previous release has only run with a framework that does not record calls and timers, " +
					"so upgrade the framework alone first if a fold or a condition has changed",
				RollbackLimit: "with its older framework, the previous release may repeat calls and timers if a fold or a condition has changed",
			})
		}
	}
}

// compareCode rejects a fold or a condition that has changed without a version, as far as the recorded calls and timers show it.
func (c *comparison) compareCode() {
	if !c.KeepsState() {
		c.rejectReusedVersion()
		return
	}
	for _, kind := range []Kind{Call, Timer} {
		for _, name := range names(c.Release.effects(kind)) {
			c.rejectIf(&Probe{Effect: kind.Effect(name), Fact: Differs},
				fmt.Sprintf("the code asks for %s %s at other events than the log records, so a fold or a condition has changed", kind.word(), name), "raise SetStateVersion")
			c.reportLeftOut(kind, name)
		}
	}
}

func (c *comparison) reportLeftOut(kind Kind, name string) {
	if effect := kind.Effect(name); slices.Contains(c.Release.FromNow, effect) {
		c.noteIf(&Probe{Effect: effect, Fact: LeftOut},
			"FromNowOn leaves %s %s out for as long as its condition stays true, which may be for good; to run it for later events, use New%s", kind.word(), name, kind)
	}
}

// rejectReusedVersion rejects a refold whose calls for past events the instances would hold back until the version is raised.
func (c *comparison) rejectReusedVersion() {
	for _, name := range names(c.Release.Calls) {
		if isKeyedByStream := c.Release.Calls[name]; !isKeyedByStream {
			c.rejectIf(&Probe{Effect: Call.Effect(name), Fact: StartsOwn},
				"call "+name+" would wait, because an earlier release with other code has had this version", "raise SetStateVersion to a number that no release has had")
		}
	}
}

// rejectRepeats rejects a call or a timer that starts for the past events of streams which may have had it.
func (c *comparison) rejectRepeats(kind Kind, name string) {
	effect, subject := kind.Effect(name), kind.word()+" "+name
	if kind == Timer || !c.Release.Calls[name] {
		repeats := Probe{Effect: effect, Fact: Repeats}
		if c.isRollback() { // It may start a further call for the events that the later release has passed over.
			repeats.Fact = RepeatsUnmatched
		}
		remedy := fmt.Sprintf("make its condition false for them, or add c.AllowRepeat(%q)", name)
		if kind == Call {
			remedy += "; if the running release is making these calls, wait for their outcomes"
		}
		c.rejectIf(&repeats, subject+" would be repeated for the past events of streams that have had it", remedy)
	}
	// The streams that FromNowOn has left out may have had the call in another entity.
	for _, old := range slices.Backward(c.Past) {
		if !has(old.effects(kind), name) {
			continue
		}
		if slices.Contains(old.FromNow, effect) && !slices.Contains(c.Release.FromNow, effect) && !c.isRollback() {
			c.rejectIf(&Probe{Effect: effect, Fact: Starts}, subject+" has lost FromNowOn, so it would start for the streams that were left out",
				fmt.Sprintf("keep c.FromNowOn(%q), or add c.AllowRepeat(%[1]q)", name))
		}
		return
	}
}

// compareMovedCalls rejects a call that another entity has given up. This entity's streams have none of its outcomes.
func (c *comparison) compareMovedCalls(p Program) {
	if len(c.Past) == 0 && !c.MayRepeatCalls() || len(c.Past) > 0 && c.latest().Rows == "" {
		return
	}
	for _, name := range names(c.Release.Calls) {
		if len(c.Past) > 0 && has(c.latest().Calls, name) || slices.Contains(c.Release.FromNow, Call.Effect(name)) {
			continue
		}
		for _, other := range p.Components {
			c.compareCallsOf(other, name, true, false)
		}
		for _, other := range p.Outsiders() {
			isRemoved := slices.Contains(other.Release.Siblings, c.Release.Name)
			if isRemoved || c.Release.sharesTopics(other.Release) {
				c.compareCallsOf(other, name, isRemoved, isRemoved)
			}
		}
	}
}

// compareCallsOf compares an added call with those of another entity. Within a program, it may also have got a new name.
func (c *comparison) compareCallsOf(other Component, added string, isSibling, isRemoved bool) {
	if other.Release.Name == c.Release.Name || other.IsEmpty || c.isUnrelatedTo(other.Release.Name) {
		return
	}
	hasHad := slices.ContainsFunc(c.Past, func(old Description) bool { return has(old.Calls, added) })
	for i, old := range other.Past {
		for _, name := range names(old.Calls) {
			switch isKept := has(other.Release.Calls, name) && !isRemoved; {
			case isKept && name == added:
				c.note("entity %s also has a call %s, whose outcomes do not count for this one", other.Release.Label(), name)
			case isKept, name != added && (!isSibling || hasHad), slices.Contains(other.retiredAfter(i), Item{Kind: Call, Name: name}):
			default:
				var probe *Probe
				if hasHad || name != added && len(c.Past) > 0 {
					probe = &Probe{Effect: Call.Effect(added), Fact: Starts}
				}
				c.rejectIf(probe, fmt.Sprintf("call %s is new here and entity %s has lost call %s, so finished calls would be repeated", added, other.Release.Label(), name),
					fmt.Sprintf("let the pending ones finish and add c.FromNowOn(%q), or add c.UnrelatedTo(%q) if it is another call", added, other.Release.Name))
			}
		}
	}
}

// sharesTopics reports whether one of two entities reads the other, or both read one topic.
func (d Description) sharesTopics(other Description) bool {
	return other.readsTopic(d.Topic) || slices.ContainsFunc(d.Reads, func(r Read) bool { return r.Topic == other.Topic || other.readsTopic(r.Topic) })
}
