package access

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
)

// ErrDenied is wrapped by every refusal of Check.
var ErrDenied = errors.New("not authorized")

// A Client is who asks for something.
type Client struct {
	Principal Principal
	Host      string // its IP address
	// Asker is set when this client is only the subject of a question: the asker has chosen Principal
	// and Host, so the audit log records a refusal under the asker.
	Asker *Client
}

// IsLocal reports whether the client is on this machine.
func (c *Client) IsLocal() bool {
	address, err := netip.ParseAddr(c.Host)
	return err == nil && address.Unmap().IsLoopback()
}

// An Authorizer decides what clients may do. A nil one allows everything.
type Authorizer struct {
	// Rules returns the present rules.
	Rules func() *Rules
	// SuperUsers may do everything.
	SuperUsers []Principal
	// AllowAnonymous lets those who do not say who they are do everything, as long as a cluster changes over.
	AllowAnonymous bool
	// AllowWithoutACL lets every user do everything with a resource that no ACL matches, except with
	// the audit log and with the delegation tokens of others, which would make anybody a super user.
	AllowWithoutACL bool
}

// Allows reports whether a client may do something. Those who have not logged in may read the audit log from the machine itself only.
func (a *Authorizer) Allows(c *Client, o Operation, resource Resource) bool {
	if a == nil || a.isSuper(c.Principal) && (c.Principal != Anonymous || !resource.isAuditLog() || c.IsLocal()) {
		return true
	}
	rules := a.Rules()
	return rules.allows(c.Principal, c.Host, o, resource) || a.isOpen(c, rules, resource)
}

// AllowsThrough is Allows, but also accepts an ACL for another resource that stands for this one. That never
// overrides a deny, and it does not count that the other resource is open for lack of ACLs.
func (a *Authorizer) AllowsThrough(c *Client, o Operation, resource, other Resource) bool {
	if a.Allows(c, o, resource) {
		return true
	}
	rules := a.Rules()
	return rules.allows(c.Principal, c.Host, o, other) && !rules.denies(c.Principal, c.Host, o, resource)
}

// isOpen reports whether AllowWithoutACL applies.
func (a *Authorizer) isOpen(c *Client, rules *Rules, resource Resource) bool {
	if !a.AllowWithoutACL || c.Principal == Anonymous || resource.isAuditLog() || resource.Type == User || resource.Type == DelegationToken {
		return false
	}
	for acls := range rules.about(resource) {
		if acls.count > 0 {
			return false
		}
	}
	return true
}

// AllowsSome reports whether a client may do something with any resource of a type.
func (a *Authorizer) AllowsSome(c *Client, o Operation, t ResourceType) bool {
	if a == nil || a.isSuper(c.Principal) {
		return true
	}
	// Only a wildcard matches the empty name, and without one some name matches no ACL.
	rules := a.Rules()
	return a.isOpen(c, rules, Resource{Type: t}) || rules.allowsSome(c.Principal, c.Host, o, t)
}

// Check returns an error that says what is not allowed, and wraps ErrDenied.
func (a *Authorizer) Check(c *Client, o Operation, resource Resource) error {
	if a.Allows(c, o, resource) {
		return nil
	}
	return fmt.Errorf("%s may not %s %s: %w", c.Principal, o, resource, ErrDenied)
}

func (a *Authorizer) isSuper(p Principal) bool {
	if p == Anonymous {
		return a.AllowAnonymous
	}
	return slices.Contains(a.SuperUsers, p)
}

// Operations returns what a client may do with a resource, as a set of bits that Kafka's clients understand.
func (a *Authorizer) Operations(c *Client, resource Resource) int32 {
	var bits int32
	for _, o := range operations[resource.Type] {
		if a.Allows(c, o, resource) {
			bits |= 1 << o
		}
	}
	return bits
}
