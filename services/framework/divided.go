package framework

// Divide makes each instance hold only the partitions that it owns or is the standby of, so that more instances
// mean less work and disk for each. Any instance still takes any command and read: it replays a stream that it does not
// hold from the log. Routes of your own must use Service.ReadStream, since no instance has all streams.
func (c *Entity[S]) Divide() { c.divided = true }

// IsDivided reports whether the definition is that of an entity with Divide.
func (d *Definition) IsDivided() bool { return d.divided }
