package deploy

import (
	"fmt"
	"slices"
	"strings"
)

// ParseEffect returns the declaration with a name such as "call:charge".
func ParseEffect(effect string) Item {
	if name, isCall := strings.CutPrefix(effect, Call.Effect("")); isCall {
		return Item{Kind: Call, Name: name}
	}
	return Item{Kind: Timer, Name: strings.TrimPrefix(effect, Timer.Effect(""))}
}

// Effect returns the name under which the log records a call or a timer, such as "call:charge".
func (k Kind) Effect(name string) string {
	if k == Call {
		return "call:" + name
	}
	return "timer:" + name
}

// Word returns the kind as a word of a message.
func (k Kind) Word() string { return strings.ToLower(string(k)) }

// HasHadOutbox reports whether any release of the component could start calls or timers from its handlers.
func (c Component) HasHadOutbox() bool {
	return len(c.Release.Outbox) > 0 || slices.ContainsFunc(c.Past, func(old Description) bool { return len(old.Outbox) > 0 })
}

// Undeclared returns the names in the Outbox of other releases that this one lacks, unless they were retired since.
func (c Component) Undeclared() (items []Item) {
	for _, old := range c.Past {
		for _, effect := range names(old.Outbox) {
			if item := ParseEffect(effect); !has(c.Release.Outbox, effect) && !slices.Contains(items, item) && !c.hasRetired(item) {
				items = append(items, item)
			}
		}
	}
	return items
}

// hasRetired reports whether a call or a timer was retired after the last release that declared it. If that release
// had the line too, the line is about a condition of the same name, and has only been left in the code.
func (c Component) hasRetired(item Item) bool {
	for i, old := range slices.Backward(c.Past) {
		if has(old.Outbox, item.Kind.Effect(item.Name)) {
			return slices.Contains(c.retiredAfter(i), item) && !slices.Contains(old.Retired, item)
		}
	}
	return false
}

// compareOutbox rejects a release that could not finish what the handlers of other releases have started.
func (c *comparison) compareOutbox() {
	now, latest := c.Release, c.latest()
	for _, item := range c.Undeclared() {
		if c.rejectRenamed(item) {
			continue
		}
		remedy := fmt.Sprintf("declare it until they have ended, add c.Rename%s(%q, NAME) if it has a new name, or give them up with c.Retire%[1]s(%[2]q)", item.Kind, item.Name)
		if slices.Contains(now.Retired, item) {
			remedy = fmt.Sprintf("declare it until they have ended; c.Retire%s(%q) has retired a condition, so to give them up, first deploy a release without that line", item.Kind, item.Name)
		}
		c.rejectIf(&Probe{Effect: item.Kind.Effect(item.Name), Fact: Pending},
			fmt.Sprintf("%s %s is not declared, so the release would strand the pending ones", item.Kind.Word(), item.Name), c.withRollbackRemedy(item, remedy))
	}
	for _, effect := range names(latest.Outbox) {
		if item := ParseEffect(effect); slices.Contains(now.Retired, item) && !has(now.Outbox, effect) {
			c.noteIf(&Probe{Effect: effect, Fact: Pending}, "%s %s is retired, so the pending ones are given up", item.Kind.Word(), item.Name)
		} else if slices.Contains(now.Retired, item) && !c.hasKnownCondition(item) {
			c.reject(fmt.Sprintf("%s %s is retired but still declared", item.Kind.Word(), item.Name), fmt.Sprintf("remove it, or remove c.Retire%s(%q)", item.Kind, item.Name))
		}
	}
	for _, effect := range names(now.Outbox) {
		item := ParseEffect(effect)
		subject := item.Kind.Word() + " " + item.Name
		if !slices.ContainsFunc(c.Past, func(old Description) bool { return has(old.Outbox, effect) }) {
			c.note("%s is new and applies to no past event; instances of the previous release leave it pending", subject)
			continue
		}
		if !has(latest.Outbox, effect) {
			c.noteIf(&Probe{Effect: effect, Fact: Pending}, "%s is declared again, so the ones that are still pending go on", subject)
		}
		if latest.Outbox[effect] != now.Outbox[effect] && !c.rejectRenamedMember(item) && !c.rejectWrittenMembers(item) {
			c.rejectIf(&Probe{Effect: effect, Fact: Unfit}, "the type of "+subject+" would change the values of pending ones", c.withRollbackRemedy(item,
				"give it the members, types and tags that those were started with, or keep their declaration and give the new type another name"))
		}
	}
}

// withRollbackRemedy puts a remedy that needs no new code before one that does, if the release has run before.
func (c *comparison) withRollbackRemedy(item Item, remedy string) string {
	if !c.isRollback() {
		return remedy
	}
	command := fmt.Sprintf("'timers cancel --name %s'", item.Name)
	if item.Kind == Call {
		command = fmt.Sprintf("'calls give-up --name %s' if the call has OnFailure", item.Name)
	}
	return fmt.Sprintf("to roll back, let the running release finish them, or end them there with %s; otherwise build this release again and %s", command, remedy)
}

// rejectWrittenMembers reports whether a call's request has new members that its retries would send as zero.
func (c *comparison) rejectWrittenMembers(item Item) (found bool) {
	if !c.mayStart(item) {
		return false
	}
	effect := item.Kind.Effect(item.Name)
	was, now := parseMembers(c.latest().Outbox[effect]), parseMembers(c.Release.Outbox[effect])
	for _, path := range c.Release.Written[effect] {
		// The members of a new object do not matter, because its own tag leaves all of them out.
		dot := strings.LastIndexByte(path, '.')
		if now.Has(path) && !was.Has(path) && (dot < 0 || was.Has(path[:dot])) {
			found = true
			c.reject(fmt.Sprintf("call %s has the new member %s, which would change the JSON of the requests that old instances start", item.Name, path),
				fmt.Sprintf("give its field the tag `json:%q`, and make it a pointer if a zero has to be sent", path[dot+1:]+",omitzero"))
		}
	}
	return found
}

// mayStart reports whether instances of the previous release may start a call or a timer during the rollout. A
// rename must then be rejected even if none is pending: each release would leave some that the other cannot finish,
// so neither could start again. A rollback has no line to add, so only the pending ones count for it.
func (c *comparison) mayStart(item Item) bool {
	return !c.IsEmpty && !c.isRollback() && has(c.latest().Outbox, item.Kind.Effect(item.Name))
}

// rejectRenamed reports whether a new call or timer with the same type has taken the place of an undeclared one.
func (c *comparison) rejectRenamed(item Item) bool {
	now, latest := c.Release, c.latest()
	if !c.mayStart(item) || slices.Contains(now.Retired, item) {
		return false
	}
	for _, name := range now.outboxBeyond(latest, item.Kind) {
		if now.Outbox[item.Kind.Effect(name)] == latest.Outbox[item.Kind.Effect(item.Name)] {
			c.reject(fmt.Sprintf("%s %s seems to have been renamed to %s, which would strand the ones that old instances start", item.Kind.Word(), item.Name, name),
				fmt.Sprintf("add c.Rename%s(%q, %q), or give them up with c.Retire%[1]s(%[2]q)", item.Kind, item.Name, name))
			return true
		}
	}
	return false
}

// rejectRenamedMember reports whether a new member of a request or a payload has taken the place of another.
func (c *comparison) rejectRenamedMember(item Item) bool {
	if !c.mayStart(item) {
		return false
	}
	effect := item.Kind.Effect(item.Name)
	was, now := parseMembers(c.latest().Outbox[effect]), parseMembers(c.Release.Outbox[effect])
	for _, member := range was.without(now) {
		if from, to, found := likelyRename(member, was, now); found {
			c.reject(fmt.Sprintf("%s %s seems to have renamed %s to %s, which would strand the ones that old instances start", item.Kind.Word(), item.Name, from, to),
				fmt.Sprintf("give the field %s the tag `json:%q`, or keep both members until those have ended", to, from))
			return true
		}
	}
	return false
}

// parseMembers splits a text of the Outbox. Its commas separate both the members and the options of one member.
func parseMembers(text string) (m Members) {
	for part := range strings.SplitSeq(text, ",") {
		if len(m) == 0 || strings.IndexAny(part, ".[{") == 0 {
			m = append(m, part)
		} else {
			m[len(m)-1] += "," + part
		}
	}
	return m
}

func (d Description) hasCalls() bool { return len(d.outboxBeyond(Description{}, Call)) > 0 }

// allCalls has the names of the calls, including those of conditions, as its keys.
func (d Description) allCalls() map[string]bool {
	calls := map[string]bool{}
	for _, name := range slices.Concat(names(d.Calls), d.outboxBeyond(Description{}, Call)) {
		calls[name] = true
	}
	return calls
}

// outboxBeyond returns the names of one kind in the Outbox that another release lacks.
func (d Description) outboxBeyond(other Description, kind Kind) (found []string) {
	for _, effect := range names(d.Outbox) {
		if item := ParseEffect(effect); item.Kind == kind && !has(other.Outbox, effect) {
			found = append(found, item.Name)
		}
	}
	return found
}
