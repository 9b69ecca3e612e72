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
	for _, name := range c.FinishedBackfills {
		if !slices.Contains(c.Release.Backfills, name) {
			c.note("backfill %s has finished, and this release ends it for good", name)
		}
	}
	for _, name := range before {
		if !slices.Contains(c.Release.Backfills, name) && !slices.Contains(c.EndedBackfills, name) {
			c.noteIf(&Probe{Effect: name, Fact: Unfilled}, "backfill %s is no longer declared, so it leaves out the streams that it has not reached", name)
		}
	}
}
