package access

// Converted records a topic's conversion to an event store by a request that is not about configs,
// such as an append. err is the conversion's outcome.
func (c *Control) Converted(client *Client, via, topic string, err error) {
	if c == nil || c.Auditor == nil {
		return
	}
	change := Change{Operation: AlterConfigs, Resource: Resource{Type: Topic, Name: topic}, Details: map[string]any{"converted": "event store"}}
	if err != nil {
		change.Error = err.Error()
	}
	c.Auditor.Changed(client, via, change)
}
