package access

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// ErrInvalid is wrapped when an ACL, a credential or a quota cannot be what it says.
var ErrInvalid = errors.New("invalid access rule")

// A Principal is who somebody is, as "User:alice".
type Principal string

// Anonymous is who has not said who they are.
const Anonymous Principal = "User:ANONYMOUS"

// everybody is the principal of ACLs that apply to all.
const everybody Principal = "User:*"

// UserPrincipal returns the principal of a user.
func UserPrincipal(name string) Principal { return Principal("User:" + name) }

// Name returns the principal without its type.
func (p Principal) Name() string {
	_, name, _ := strings.Cut(string(p), ":")
	return name
}

// anyHost is the host of ACLs that apply wherever a client connects from.
const anyHost = "*"

// An ACL allows or denies a principal an operation on the resources that match a pattern.
type ACL struct {
	Resource   ResourceType
	Pattern    PatternType // Literal or Prefixed
	Name       string      // of the resource; * with Literal: all
	Principal  Principal
	Host       string // an IP address, or *
	Operation  Operation
	Permission Permission
}

func (a *ACL) String() string {
	return fmt.Sprintf("%s %s %s on %s %s %q from %s", a.Permission, a.Principal, a.Operation, a.Pattern, a.Resource, a.Name, a.Host)
}

// maxNameBytes bounds names of resources, principals and hosts.
const maxNameBytes = 1 << 10

// CheckStorable returns an error that wraps ErrInvalid for an ACL that the cluster does not store.
// Like Kafka it accepts some that no request can match, because tools that copy ACLs rely on that.
// A network is rejected as a host: it would look like a working rule, and deny nothing.
func (a *ACL) CheckStorable() error {
	kind, name, _ := strings.Cut(string(a.Principal), ":")
	switch {
	case operations[a.Resource] == nil:
		return fmt.Errorf("resource type %d: %w", a.Resource, ErrInvalid)
	case a.Pattern != Literal && a.Pattern != Prefixed:
		return fmt.Errorf("pattern type %s: use literal or prefixed: %w", a.Pattern, ErrInvalid)
	case a.Permission != Allow && a.Permission != Deny:
		return fmt.Errorf("permission %s: use allow or deny: %w", a.Permission, ErrInvalid)
	case a.Operation < All || int(a.Operation) >= len(operationNames):
		return fmt.Errorf("operation %s: name one operation, or All: %w", a.Operation, ErrInvalid)
	case a.Name == "" || len(a.Name) > maxNameBytes:
		return fmt.Errorf("resource name of %d bytes: use 1 to %d: %w", len(a.Name), maxNameBytes, ErrInvalid)
	case a.Resource == Cluster && a.Name != ClusterName:
		return fmt.Errorf("the only resource of type Cluster is %s: %w", ClusterName, ErrInvalid)
	case kind == "" || name == "" || len(a.Principal) > maxNameBytes:
		return fmt.Errorf("principal %q: use User:name, at most %d bytes: %w", a.Principal, maxNameBytes, ErrInvalid)
	case a.Host == "" || len(a.Host) > maxNameBytes || strings.Contains(a.Host, "/"):
		return a.hostError()
	}
	return nil
}

// Check returns an error that wraps ErrInvalid for an ACL that nothing could match. It is for ACLs
// that a person has typed.
func (a *ACL) Check() error {
	if err := a.CheckStorable(); err != nil {
		return err
	}
	if a.Operation != All && !slices.Contains(operations[a.Resource], a.Operation) {
		return fmt.Errorf("operation %s does not apply to resources of type %s: %w", a.Operation, a.Resource, ErrInvalid)
	}
	if _, err := netip.ParseAddr(a.Host); err != nil && a.Host != anyHost {
		return a.hostError()
	}
	return nil
}

func (a *ACL) hostError() error {
	return fmt.Errorf("host %q: use an IP address or *: %w", a.Host, ErrInvalid)
}

// matches reports whether the ACL is about this principal and host.
func (a *ACL) matches(p Principal, host string) bool {
	return (a.Principal == p || a.Principal == everybody) && (a.Host == anyHost || a.Host == host)
}

// covers reports whether the ACL decides about an operation.
func (a *ACL) covers(o Operation) bool {
	return a.Operation == o || a.Operation == All || a.Permission == Allow && slices.Contains(implied[o], a.Operation)
}

// An ACLFilter selects ACLs. Any of its types, and a nil text, match all.
type ACLFilter struct {
	Resource   ResourceType
	Pattern    PatternType
	Name       *string
	Principal  *string
	Host       *string
	Operation  Operation
	Permission Permission
}

// Check returns an error that wraps ErrInvalid for a filter with a number that Kafka does not have.
func (f *ACLFilter) Check() error {
	if f.Resource < AnyResource || int(f.Resource) >= len(resourceNames) || f.Pattern < AnyPattern || int(f.Pattern) >= len(patternNames) ||
		f.Operation < AnyOperation || int(f.Operation) >= len(operationNames) || f.Permission < AnyPermission || int(f.Permission) >= len(permissionNames) {
		return fmt.Errorf("filter with an unknown type of resource, pattern, operation or permission: %w", ErrInvalid)
	}
	return nil
}

// Matches reports whether the filter selects an ACL.
func (f *ACLFilter) Matches(a *ACL) bool {
	return (f.Resource == AnyResource || f.Resource == a.Resource) &&
		(f.Operation == AnyOperation || f.Operation == a.Operation) &&
		(f.Permission == AnyPermission || f.Permission == a.Permission) &&
		(f.Principal == nil || *f.Principal == string(a.Principal)) &&
		(f.Host == nil || CanonicalHost(*f.Host) == a.Host) && f.matchesName(a)
}

func (f *ACLFilter) matchesName(a *ACL) bool {
	switch f.Pattern {
	case AnyPattern:
		return f.Name == nil || *f.Name == a.Name
	case MatchPattern:
		return f.Name == nil || a.Pattern == Prefixed && strings.HasPrefix(*f.Name, a.Name) ||
			a.Pattern == Literal && (a.Name == *f.Name || a.Name == "*")
	default:
		return f.Pattern == a.Pattern && (f.Name == nil || *f.Name == a.Name)
	}
}
