package access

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
