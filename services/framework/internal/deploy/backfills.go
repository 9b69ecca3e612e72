package deploy

import "slices"

// compareBackfills says which streams a release backfills, and which it leaves out. The latter is no reason to reject
// it, because that is how a wrong backfill is stopped.
func (c *comparison) compareBackfills() {
	before := c.latest().Backfills
	for _, name := range c.Release.Backfills {
		switch {
		case slices.Contains(c.EndedBackfills, name):
			c.note("backfill %s has ended, and does not run again; one with another name would", name)
			continue
		case slices.Contains(before, name):
		case slices.ContainsFunc(c.Past, func(old Description) bool { return slices.Contains(old.Backfills, name) }):
			c.note("backfill %s is declared again, and also runs for the streams that were created in between", name)
		default:
			c.note("backfill %s is new, and runs once for each stream that another release has created", name)
		}
		c.noteIf(&Probe{Effect: name, Fact: Unfilled}, "backfill %s has streams to go through", name)
	}
	for _, name := range c.droppedBackfills() {
		if c.isRollback() {
			c.note("backfill %s has finished, but does not end, because this release may be a rollback; "+
				"if it is declared again, it also runs for the streams that were created in between", name)
		} else {
			c.note("backfill %s has finished, and this release ends it for good", name)
		}
	}
	for _, name := range before {
		if !slices.Contains(c.Release.Backfills, name) && !slices.Contains(c.EndedBackfills, name) {
			c.noteIf(&Probe{Effect: name, Fact: Unfilled}, "backfill %s is no longer declared, so it leaves out the streams that it has not reached", name)
		}
	}
}

// EndingBackfills returns the backfills that the release ends. Its new streams do not record that they need none of
// those, so an instance that has the declaration would take them for old ones.
//
// The streams of an earlier release do need them, so neither a rollback nor an old instance that restarts ends one.
func (c Component) EndingBackfills() []string {
	if c.isRollback() {
		return nil
	}
	return c.droppedBackfills()
}

// droppedBackfills returns the finished backfills that the previous release has declared, and this one does not. A fix
// that follows a rollback has none, although it lacks the declaration too.
func (c Component) droppedBackfills() []string {
	if len(c.Past) == 0 {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(c.latest().Backfills), func(name string) bool {
		return !slices.Contains(c.FinishedBackfills, name) || slices.Contains(c.Release.Backfills, name)
	})
}
