package access

import (
	"iter"
	"maps"
	"slices"
	"strings"
)

// Rules are the users' credentials, the ACLs and the quotas as of one moment. They never change; the zero value has none.
type Rules struct {
	credentials map[credentialKey]*Credential
	acls        map[pattern][]ACL
	prefixes    map[ResourceType][]int // lengths of the names of prefixed ACLs, ascending; those of removed ones may stay
	aclCount    int
	quotas      *Quotas // nil: none
	tokens      tokenTable
}

// A pattern is what several ACLs have in common.
type pattern struct {
	resource ResourceType
	kind     PatternType
	name     string
}

func (a *ACL) pattern() pattern { return pattern{a.Resource, a.Pattern, a.Name} }

// namesAuditLog reports whether the ACL is of the only kind that can allow access to the audit log.
func (a *ACL) namesAuditLog() bool { return a.pattern() == pattern{Topic, Literal, AuditTopic} }

func (r *Rules) hasACL(a *ACL) bool { return slices.Contains(r.acls[a.pattern()], *a) }

// ACLs yields all ACLs, in no order.
func (r *Rules) ACLs() iter.Seq[*ACL] {
	return func(yield func(*ACL) bool) {
		for _, acls := range r.acls {
			for i := range acls {
				if !yield(&acls[i]) {
					return
				}
			}
		}
	}
}

// Count returns how many ACLs, credentials and quotas there are.
func (r *Rules) Count() int { return r.aclCount + len(r.credentials) + r.quotas.Count() }

// Quotas returns the quotas, or nil when there are none.
func (r *Rules) Quotas() *Quotas { return r.quotas }

// Credential returns a user's credential for a mechanism, or nil.
func (r *Rules) Credential(mechanism Mechanism, user string) *Credential {
	return r.credentials[credentialKey{mechanism, user}]
}

// Users yields the users that have credentials, with their mechanisms, sorted.
func (r *Rules) Users() iter.Seq2[string, []Mechanism] {
	users := map[string][]Mechanism{}
	for key := range r.credentials {
		users[key.user] = append(users[key.user], key.mechanism)
	}
	return func(yield func(string, []Mechanism) bool) {
		for _, user := range slices.Sorted(maps.Keys(users)) {
			slices.Sort(users[user])
			if !yield(user, users[user]) {
				return
			}
		}
	}
}

// allows reports whether the ACLs let a principal do something. One that denies it wins.
func (r *Rules) allows(p Principal, host string, o Operation, resource Resource) bool {
	allowed := false
	for acls := range r.about(resource) {
		for i := range acls {
			if a := &acls[i]; a.covers(o) && a.matches(p, host) {
				if a.Permission == Deny {
					return false
				}
				allowed = allowed || !resource.isAuditLog() || a.namesAuditLog()
			}
		}
	}
	return allowed
}

func (r *Rules) denies(p Principal, host string, o Operation, resource Resource) bool {
	for acls := range r.about(resource) {
		for i := range acls {
			if a := &acls[i]; a.Permission == Deny && a.covers(o) && a.matches(p, host) {
				return true
			}
		}
	}
	return false
}

// about yields the ACLs whose patterns match a resource.
func (r *Rules) about(resource Resource) iter.Seq[[]ACL] {
	return func(yield func([]ACL) bool) {
		if !yield(r.acls[pattern{resource.Type, Literal, resource.Name}]) || !yield(r.acls[pattern{resource.Type, Literal, "*"}]) {
			return
		}
		for _, length := range r.prefixes[resource.Type] {
			if length > len(resource.Name) || !yield(r.acls[pattern{resource.Type, Prefixed, resource.Name[:length]}]) {
				return
			}
		}
	}
}

// allowsSome reports whether there may be a resource of a type with which a principal may do something: an ACL allows it, and none
// denies it for all that this one allows.
func (r *Rules) allowsSome(p Principal, host string, o Operation, t ResourceType) bool {
	for allow := range r.ACLs() {
		if allow.Resource != t || allow.Permission != Allow || !allow.covers(o) || !allow.matches(p, host) {
			continue
		}
		denied := false
		for deny := range r.ACLs() {
			if deny.Resource == t && deny.Permission == Deny && deny.covers(o) && deny.matches(p, host) && deny.includes(allow) {
				denied = true
				break
			}
		}
		if !denied {
			return true
		}
	}
	return false
}

// includes reports whether an ACL's pattern matches all that another one's does.
func (a *ACL) includes(other *ACL) bool {
	switch {
	case a.Pattern == Literal && a.Name == "*":
		return true
	case a.Pattern == Literal:
		return other.Pattern == Literal && other.Name == a.Name
	default:
		return (other.Pattern == Prefixed || other.Name != "*") && strings.HasPrefix(other.Name, a.Name)
	}
}

// clone returns rules that may be changed. The ACLs of a pattern are copied when they change.
func (r *Rules) clone() *Rules {
	next := &Rules{credentials: map[credentialKey]*Credential{}, acls: map[pattern][]ACL{}, prefixes: map[ResourceType][]int{}, aclCount: r.aclCount, tokens: r.tokens.clone(), quotas: r.quotas.clone()}
	maps.Copy(next.credentials, r.credentials)
	maps.Copy(next.acls, r.acls)
	for t, lengths := range r.prefixes {
		next.prefixes[t] = slices.Clone(lengths)
	}
	return next
}

func (r *Rules) setACL(a ACL) {
	key := a.pattern()
	if slices.Contains(r.acls[key], a) {
		return
	}
	r.acls[key] = append(slices.Clip(r.acls[key]), a)
	r.aclCount++
	if a.Pattern == Prefixed {
		lengths := r.prefixes[a.Resource]
		if i, found := slices.BinarySearch(lengths, len(a.Name)); !found {
			r.prefixes[a.Resource] = slices.Insert(lengths, i, len(a.Name))
		}
	}
}

func (r *Rules) removeACL(a ACL) {
	key := a.pattern()
	i := slices.Index(r.acls[key], a)
	if i < 0 {
		return
	}
	r.aclCount--
	if r.acls[key] = slices.Delete(slices.Clone(r.acls[key]), i, i+1); len(r.acls[key]) == 0 {
		delete(r.acls, key)
	}
}
