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

// Word returns the kind as a word of a message.
func (k Kind) Word() string { return k.word() }

// HasHadOutbox reports whether any release of the component could start calls or timers from its handlers.
func (c Component) HasHadOutbox() bool {
	return len(c.Release.Outbox) > 0 || slices.ContainsFunc(c.Past, func(old Description) bool { return len(old.Outbox) > 0 })
}

// Undeclared returns the names in the Outbox of other releases that this one lacks, unless they were retired since.
func (c Component) Undeclared() (items []Item) {
	for i, old := range c.Past {
		for _, effect := range names(old.Outbox) {
			item := ParseEffect(effect)
			if !has(c.Release.Outbox, effect) && !slices.Contains(items, item) && !slices.Contains(c.retiredAfter(i), item) {
				items = append(items, item)
			}
		}
	}
	return items
}

// compareOutbox rejects a release that could not finish what the handlers of other releases have started.
func (c *comparison) compareOutbox() {
	now, latest := c.Release, c.latest()
	for _, item := range c.Undeclared() {
		c.rejectIf(&Probe{Effect: item.Kind.Effect(item.Name), Fact: Pending},
			fmt.Sprintf("%s %s is not declared, so the release would strand the pending ones", item.Kind.Word(), item.Name),
			fmt.Sprintf("declare it until they have ended, add c.Rename%s(%q, NAME) if it has a new name, or give them up with c.Retire%[1]s(%[2]q)", item.Kind, item.Name))
	}
	for _, effect := range names(latest.Outbox) {
		if item := ParseEffect(effect); slices.Contains(now.Retired, item) {
			c.noteIf(&Probe{Effect: effect, Fact: Pending}, "%s %s is retired, so the pending ones are given up", item.Kind.Word(), item.Name)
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
		if latest.Outbox[effect] != now.Outbox[effect] {
			c.rejectIf(&Probe{Effect: effect, Fact: Unfit}, "the type of "+subject+" cannot hold the values of pending ones",
				"keep its members and their types until those have ended, or keep the declaration and give the new type another name")
		}
	}
	c.compareChangeOver(Call)
	c.compareChangeOver(Timer)
}

// compareChangeOver rejects a change between a condition and the outbox that lacks a release with both. The two would
// send the same request under different keys during the rollout, and what is pending would be lost.
func (c *comparison) compareChangeOver(kind Kind) {
	now, latest := c.Release, c.latest()
	isRetired := func(name string) bool { return slices.Contains(now.Retired, Item{Kind: kind, Name: name}) }
	for _, name := range names(latest.effects(kind)) {
		if has(now.effects(kind), name) {
			continue
		}
		c.rejectLostMarks(kind, name)
		if isRetired(name) {
			continue
		}
		if added := now.outboxBeyond(latest, kind); len(added) > 0 {
			c.rejectIfUsed(kind, name, nil, fmt.Sprintf("%s %s loses its condition and handlers can start %s, so pending ones would be lost, and old instances would repeat new ones", kind.Word(), name, added[0]),
				fmt.Sprintf("keep the condition, and change over in two deployments under another name; or add c.Retire%s(%q) if they are unrelated", kind, name))
		} else if len(now.outboxBeyond(Description{}, kind)) > 0 {
			c.rejectIf(&Probe{Effect: kind.Effect(name), Fact: Withdrawn}, fmt.Sprintf("%s %s is gone before the change-over has ended, so pending ones would be lost", kind.Word(), name),
				fmt.Sprintf("keep it until they have ended, or give them up with c.Retire%s(%q)", kind, name))
		}
	}
	for _, gone := range latest.outboxBeyond(now, kind) {
		for _, name := range names(now.effects(kind)) {
			if !has(latest.effects(kind), name) && !isRetired(gone) {
				c.rejectIf(&Probe{Effect: kind.Effect(name), Fact: Starts}, fmt.Sprintf("%s %s is gone and the condition of %s holds for past events, so finished ones would be repeated", kind.Word(), gone, name),
					fmt.Sprintf("make the condition false for those events, or add c.Retire%s(%q) if they are unrelated", kind, gone))
			}
		}
	}
}

// rejectLostMarks rejects a release that deletes a condition together with a member that an event gained while the
// condition existed. In a change-over, such a member keeps the condition false, and the instances of the previous
// release depend on it until the rollout has ended.
func (c *comparison) rejectLostMarks(kind Kind, name string) {
	now, latest := c.Release, c.latest()
	if len(latest.outboxBeyond(Description{}, kind)) == 0 || c.isRollback() {
		return
	}
	for _, event := range names(now.Events) {
		for _, member := range latest.Events[event].Members.without(now.Events[event].Members) {
			isGained := slices.ContainsFunc(c.Past, func(old Description) bool {
				return has(old.effects(kind), name) && has(old.Events, event) && !old.Events[event].Members.Has(nameOf(member))
			})
			if isGained && !now.Events[event].Custom {
				c.reject(fmt.Sprintf("event %s loses its member %s together with a condition, so old instances could repeat the calls and timers that new ones start", event, nameOf(member)),
					"keep setting the member in this release, and remove it in a later one")
			}
		}
	}
}

// compareMovedOutbox rejects a new entity whose reactions may start a call for past inputs, if another entity has
// given up a call of that name. An entity that has run before does not decide on its past inputs again.
func (c *comparison) compareMovedOutbox(p Program) {
	now := c.Release
	readsPast := slices.ContainsFunc(now.Reads, func(r Read) bool { return r.Start == nil && c.Records[r.Topic] > 0 })
	calls := now.outboxBeyond(Description{}, Call)
	if !c.isNew() || !readsPast || len(calls) == 0 {
		return
	}
	for _, other := range slices.Concat(p.Components, p.Outsiders()) {
		if other.IsEmpty || c.isUnrelatedTo(other.Release.Name) {
			continue
		}
		for _, name := range calls {
			hasHad := slices.ContainsFunc(other.Past, func(old Description) bool { return has(old.allCalls(), name) && now.sharesTopics(old) })
			if hasHad && !has(other.Release.allCalls(), name) {
				c.reject(fmt.Sprintf("it is new and entity %s has lost call %s, so its reactions would repeat finished calls for past inputs", other.Release.Label(), name),
					fmt.Sprintf("give the reactions a StartAt, or add c.UnrelatedTo(%q) if it is another call", other.Release.Name))
			}
		}
	}
}

// allCalls has the names of the calls of both forms as its keys.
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
