package deploy

// compareLimits names the timeouts whose limit has changed. A limit needs no refold, because the state has only the start of the wait.
func (c *comparison) compareLimits(isPlan bool) {
	for _, name := range names(c.Limits) {
		if len(c.Past) == 0 || !has(c.latest().Timers, name) {
			continue
		}
		now := c.Limits[name]
		before, isKnown := c.PastLimits[name]
		if isKnown && before != now {
			c.note("timeout %s changes from %v to %v, also for streams that are already waiting", name, before, now)
		}
		if isPlan && !c.Trimmed && (!isKnown || now < before) {
			c.reportOverdue(name)
		}
	}
}

func (c *comparison) reportOverdue(name string) {
	c.noteIf(&Probe{Effect: Timer.Effect(name), Fact: Overdue}, "timer %s is overdue in some streams, and fires there at once", name)
}
