package deploy

import (
	"fmt"
	"slices"
	"strings"
)

// Versions up to 0.7 could derive a call or a timer from a condition on the state. What is pending of those exists
// only in rows that the condition has derived, so this version can neither count nor finish it.

// Conditions returns the calls and timers that the release has derived from conditions.
func (d Description) Conditions() (items []Item) {
	for _, name := range names(d.Calls) {
		items = append(items, Item{Kind: Call, Name: name})
	}
	for _, name := range names(d.Timers) {
		items = append(items, Item{Kind: Timer, Name: name})
	}
	return items
}

// OwnRows returns Rows without the lines about conditions, which change neither the states nor the rows of streams.
// An empty line follows that of each call.
func (d Description) OwnRows() string {
	return strings.Join(slices.DeleteFunc(strings.Split(d.Rows, "\n"), func(line string) bool {
		word, _, _ := strings.Cut(line, " ")
		return line == "" || word == "call" || word == "timer" || word == "from-now"
	}), "\n")
}

// hasKnownCondition reports whether an earlier release has had or retired a condition of this name.
func (c Component) hasKnownCondition(item Item) bool {
	return slices.ContainsFunc(c.Past, func(old Description) bool {
		return slices.Contains(old.Retired, item) || slices.Contains(old.Conditions(), item)
	})
}

// compareConditions rejects a release that does not retire the conditions of the previous one. The directory may have
// further ones if the checkpoint topic was deleted, or could not be written.
func (c *comparison) compareConditions() {
	conditions := slices.DeleteFunc(slices.Clone(c.Stored), c.hasKnownCondition)
	if len(c.Past) > 0 {
		conditions = append(conditions, c.latest().Conditions()...)
	}
	for _, item := range conditions {
		subject := item.Kind.Word() + " " + item.Name
		switch {
		case slices.Contains(c.Release.Conditions(), item): // Rollback has passed a release of an earlier version.
		case slices.Contains(c.Release.Retired, item):
			c.add(Finding{
				Text:          "the condition of " + subject + " is retired, so what it has pending is given up",
				RollbackLimit: "the previous release derives " + subject + " from a condition, so a return can repeat what this one has done",
			})
			c.rejectLostMarks(item)
		default:
			c.reject("the previous release derives "+subject+" from a condition, which this version cannot run, so pending ones would be lost",
				fmt.Sprintf(`follow the step "Replace conditions" in docs/reference/older-upgrades.md, which ends with c.Retire%s(%q)`, item.Kind, item.Name))
		}
	}
}

// rejectLostMarks rejects a release that deletes a condition together with a member that an event gained while the
// condition existed. In a change-over, such a member keeps the condition false, and the instances of the previous
// release depend on it until the rollout has ended.
func (c *comparison) rejectLostMarks(condition Item) {
	if len(c.Past) == 0 {
		return
	}
	now, latest := c.Release, c.latest()
	if len(latest.outboxBeyond(Description{}, condition.Kind)) == 0 || c.isRollback() {
		return
	}
	for _, event := range names(now.Events) {
		for _, member := range latest.Events[event].Members.without(now.Events[event].Members) {
			isGained := slices.ContainsFunc(c.Past, func(old Description) bool {
				return slices.Contains(old.Conditions(), condition) && has(old.Events, event) && !old.Events[event].Members.Has(nameOf(member))
			})
			if isGained && !now.Events[event].Custom {
				c.reject(fmt.Sprintf("event %s loses its member %s together with a condition, so old instances could repeat the calls and timers that new ones start", event, nameOf(member)),
					"keep setting the member in this release, and remove it in a later one")
			}
		}
	}
}
