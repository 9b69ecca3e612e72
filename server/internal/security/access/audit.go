package access

// AuditTopic is the topic of the audit log. Only super users may read it, and those whom an ACL with this very name allows that: one
// for all topics, or for a prefix, does not count.
const AuditTopic = "__audit_log"

// An Auditor keeps the audit log. Its methods may be called from any goroutine.
type Auditor interface {
	// Denied records a refusal, without waiting. via is what the client asked for: the name of an API key or a route.
	Denied(c *Client, via string, o Operation, resource Resource)
	// LoginFailed records that a client did not prove who it is, without waiting. The user is who it says it is, if it says that.
	LoginFailed(c *Client, via, user string)
	// Changed records administrative actions, whether they succeeded or not. It returns when they are in the log, or when that takes
	// too long.
	Changed(c *Client, via string, changes ...Change)
}

// A Change is an administrative action that was allowed.
type Change struct {
	Operation Operation
	Resource  Resource
	// Details are what was changed, for people and programs. They never contain secrets.
	Details map[string]any
	// Error is why nothing was changed, or why that is not known. Empty: it succeeded.
	Error string
	// Rejected says that Error leaves no doubt that nothing was changed.
	Rejected bool
}

// Allows reports whether a client may do what it asks for. A refusal is recorded in the audit log. For what a client has not asked
// for by name, such as the elements of a list, ask the Authorizer.
func (c *Control) Allows(client *Client, via string, o Operation, resource Resource) bool {
	if c == nil || c.Authorizer.Allows(client, o, resource) {
		return true
	}
	c.Denied(client, via, o, resource)
	return false
}

// Check is Allows with an error that says what is not allowed, and wraps ErrDenied.
func (c *Control) Check(client *Client, via string, o Operation, resource Resource) error {
	err := c.Authorizer.Check(client, o, resource)
	if err != nil {
		c.Denied(client, via, o, resource)
	}
	return err
}

// Denied records a refusal in the audit log.
func (c *Control) Denied(client *Client, via string, o Operation, resource Resource) {
	if c.Auditor != nil {
		c.Auditor.Denied(client, via, o, resource)
	}
}

// LoginFailed records in the audit log that a client did not prove who it is.
func (c *Control) LoginFailed(client *Client, via, user string) {
	if c.Auditor != nil {
		c.Auditor.LoginFailed(client, via, user)
	}
}

// ClaimedUser returns who the client of an authentication that failed says it is; "" if it has not said that.
func (e *Exchange) ClaimedUser() string {
	if scram, ok := e.exchange.(*scramExchange); ok {
		return scram.conversation.Username()
	}
	return e.login.user
}
