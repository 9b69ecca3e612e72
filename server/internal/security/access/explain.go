package access

import (
	"slices"
	"strings"
)

// An Explanation says whether a client may do something, and why.
type Explanation struct {
	Allowed bool
	Reason  string // a sentence
	ACLs    []ACL  // that are about this client, operation and resource
}

// Explain is Allows with the reason. The authorizer may be nil. A client without a host stands for
// one on a host that no ACL names.
func (a *Authorizer) Explain(c *Client, o Operation, resource Resource) Explanation {
	if a == nil {
		return Explanation{Allowed: true, Reason: "Authentication is off, so everybody may do everything."}
	}
	e, denied := Explanation{Allowed: a.Allows(c, o, resource)}, false
	var forHosts []ACL
	for acls := range a.Rules().about(resource) {
		for _, acl := range acls.all {
			switch {
			case !acl.covers(o):
			case acl.matches(c.Principal, c.Host):
				e.ACLs, denied = append(e.ACLs, *acl), denied || acl.Permission == Deny
			case c.Host == "" && acl.matches(c.Principal, acl.Host):
				forHosts = append(forHosts, *acl)
			}
		}
	}
	for _, acls := range [][]ACL{e.ACLs, forHosts} {
		slices.SortFunc(acls, func(a, b ACL) int { return strings.Compare(a.String(), b.String()) })
	}
	switch {
	case e.Allowed && c.Principal == Anonymous && a.AllowAnonymous:
		e.Reason = "Authentication is optional, so clients that do not log in may do everything."
	case e.Allowed && a.isSuper(c.Principal):
		e.Reason = "Super users may do everything, whatever the ACLs say."
	case e.Allowed && len(e.ACLs) == 0:
		e.Reason = "No ACL is about this resource, and allow.everyone.if.no.acl.found is set."
	case e.Allowed:
		e.Reason = "An ACL allows it, and none denies it."
	case denied:
		e.Reason = "An ACL denies it, which takes precedence over any that allows it."
	case resource.isAuditLog():
		e.Reason = "The audit log needs an ACL with exactly its name."
	default:
		e.Reason = "No ACL allows it."
	}
	if len(forHosts) > 0 && !a.isSuper(c.Principal) {
		e.ACLs, e.Reason = append(e.ACLs, forHosts...), e.Reason+" Some ACLs name a host, and the answer may differ there."
	}
	return e
}
