package deploy

import (
	"fmt"
	"slices"
)

// compareParked rejects a release that cannot fold stored events, because their streams would get 503. No declaration
// shows that a fold has changed, so a plan always folds them. A start does so only for a changed release that refolds.
func (c *comparison) compareParked(p Program) {
	now := c.Release
	refolds := len(c.Past) > 0 && !c.IsDeployed() && (now.Version == 0 || now.refoldReason(c.latest()) != "")
	if c.Trimmed || c.IsExternal || now.Rows == "" || !p.IsPlan && !refolds {
		return
	}
	topics := c.ProjectedTopics()
	if now.Topic != "" {
		topics = []string{now.Topic}
	}
	for _, topic := range topics {
		probe := &Probe{Topic: topic, Fact: Parked, accepted: now.AcceptsParked}
		if len(c.Past) > 0 {
			probe.changed, probe.accepted = now.changedTypes(c.latest(), topic), max(probe.accepted, c.latest().AcceptsParked)
		}
		text := "the release cannot fold stored events of topic " + topic + ", so it would park their streams"
		// No caller depends on the streams of a new component yet. A rollback cannot add the line that accepts them, so it
		// may start. The plan still rejects it, because new code with an earlier release's declarations looks the same.
		if len(c.Past) == 0 && (now.Topic == "" || c.isNew()) || p.HasRunBefore() && !p.IsPlan {
			c.noteIf(probe, "%s", text)
		} else {
			c.rejectIf(probe, text, "")
		}
	}
}

// changedTypes returns the event types of a folded topic that two releases declare differently.
func (d Description) changedTypes(other Description, topic string) (types []string) {
	now, was := d.foldedTypes(topic), other.foldedTypes(topic)
	for _, name := range slices.Concat(names(now), names(was)) {
		if has(now, name) != has(was, name) || !now[name].equal(was[name]) || now[name].Custom {
			types = append(types, name)
		}
	}
	return types
}

func (d Description) foldedTypes(topic string) map[string]Event {
	if d.Topic != "" {
		return d.Events
	}
	types := map[string]Event{}
	for _, r := range d.Reads {
		if r.Topic == topic {
			types[r.Type] = r.Event
		}
	}
	return types
}

// AddParked counts a stream, given its first parked event. If the event does not fit a declaration that the previous
// release had too, that release has parked it as well, and it must not block every deployment. Nor must an event
// that isKnown, which a running instance has reported as parked.
func (p *Probe) AddParked(stream, eventType string, isReadable, isKnown bool) {
	if !isReadable && !slices.Contains(p.changed, eventType) {
		return
	}
	if p.Add(1, stream); isKnown {
		p.known++
	}
}

// weighParked completes a finding about parked streams once they are counted. The line that accepts them has their
// number, so that it does not hide the next mistake if it is left in the code.
func (f Finding) weighParked() Finding {
	switch p := f.If; {
	case p == nil || p.Fact != Parked || f.Verdict != Rejected:
	case p.Count <= max(p.accepted, p.known):
		f.Verdict = Safe
	default:
		f.Remedy = fmt.Sprintf("correct the fold, or add c.AcceptParkedStreams(%d) if they may get 503", p.Count)
	}
	return f
}
