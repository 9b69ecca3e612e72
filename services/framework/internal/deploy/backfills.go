package deploy

import "slices"

// compareBackfills says which streams a release backfills, and which it leaves out. The latter is no reason to reject
// it, because that is how a wrong backfill is stopped.
func (c *comparison) compareBackfills() {
	before := c.latest().Backfills
	for _, name := range c.Release.Backfills {
		if !slices.Contains(before, name) {
			c.note("backfill %s is new, and runs once for each stream that another release has created", name)
		}
		c.noteIf(&Probe{Effect: name, Fact: Unfilled}, "backfill %s has streams to go through", name)
	}
	for _, name := range before {
		if !slices.Contains(c.Release.Backfills, name) {
			c.noteIf(&Probe{Effect: name, Fact: Unfilled}, "backfill %s is no longer declared, so it leaves out the streams that it has not reached", name)
		}
	}
}
