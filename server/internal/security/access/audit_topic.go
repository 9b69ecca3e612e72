package access

// Converted records a topic's conversion to an event store by a request that is not about configs,
// such as an append. err is the conversion's outcome.
func (c *Control) Converted(client *Client, via, topic string, err error) {
	c.Changed(client, via, Change{
		Operation: AlterConfigs, Resource: Resource{Type: Topic, Name: topic}, Details: map[string]any{"converted": "event store"},
	}, err)
}

// Changed records an operation on any resource, and its outcome.
func (c *Control) Changed(client *Client, via string, change Change, err error) {
	if c == nil || c.Auditor == nil {
		return
	}
	if err != nil {
		change.Error = err.Error()
	}
	c.Auditor.Changed(client, via, change)
}
