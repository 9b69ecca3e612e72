package access

// Converted records a topic's conversion to an event store by a request that is not about configs,
// such as an append. err is the conversion's outcome.
func (c *Control) Converted(client *Client, via, topic string, err error) {
	c.ChangedTopic(client, via, AlterConfigs, topic, map[string]any{"converted": "event store"}, err)
}

// ChangedTopic records an operation on a topic, and its outcome.
func (c *Control) ChangedTopic(client *Client, via string, o Operation, topic string, details map[string]any, err error) {
	c.Changed(client, via, o, Resource{Type: Topic, Name: topic}, details, err)
}

// Changed records an operation on any resource, and its outcome.
func (c *Control) Changed(client *Client, via string, o Operation, resource Resource, details map[string]any, err error) {
	if c == nil || c.Auditor == nil {
		return
	}
	change := Change{Operation: o, Resource: resource, Details: details}
	if err != nil {
		change.Error = err.Error()
	}
	c.Auditor.Changed(client, via, change)
}
