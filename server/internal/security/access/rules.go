package access

import (
	"iter"
	"maps"
	"slices"
	"strings"
)

// Rules are the users' credentials, the ACLs and the quotas as of one moment. They never change; the zero value has none.
// A shallow copy shares all tables with the original, and can be changed without affecting it.
type Rules struct {
	credentials table[credentialKey, *Credential]
	profiles    table[profile, int] // how many users have each

	// Both indexes have every ACL, and no empty set.
	byPattern   table[pattern, aclSet]
	byPrincipal table[Principal, aclSet]
	prefixes    table[ResourceType, []int] // lengths of the names of prefixed ACLs, ascending; those of removed ones may stay
	aclCount    int

	quotas Quotas
	tokens tokenTable
}

// An aclSet maps each of its ACLs to a copy that both indexes share.
type aclSet = table[ACL, *ACL]

// A pattern is what several ACLs have in common.
type pattern struct {
	resource ResourceType
	kind     PatternType
	name     string
}

func (a *ACL) pattern() pattern { return pattern{a.Resource, a.Pattern, a.Name} }

// namesAuditLog reports whether the ACL is of the only kind that can allow access to the audit log.
func (a *ACL) namesAuditLog() bool { return a.pattern() == pattern{Topic, Literal, AuditTopic} }

func (r *Rules) hasACL(a *ACL) bool { return r.byPattern.get(a.pattern()).get(*a) != nil }

// ACLs yields all ACLs, in no order.
func (r *Rules) ACLs() iter.Seq[*ACL] {
	return func(yield func(*ACL) bool) {
		for _, acls := range r.byPattern.all {
			for _, a := range acls.all {
				if !yield(a) {
					return
				}
			}
		}
	}
}

// Matching returns the ACLs that a filter selects, in no order. If the filter names a principal or one
// pattern, it looks at no other ACLs.
func (r *Rules) Matching(f *ACLFilter) (selected []*ACL) {
	var sets []aclSet
	if f.Principal != nil {
		sets = append(sets, r.byPrincipal.get(Principal(*f.Principal)))
	}
	if f.Name != nil && f.Resource != AnyResource && (f.Pattern == Literal || f.Pattern == Prefixed) {
		sets = append(sets, r.byPattern.get(pattern{f.Resource, f.Pattern, *f.Name}))
	}
	candidates := r.ACLs()
	if len(sets) > 0 {
		smallest := slices.MinFunc(sets, func(a, b aclSet) int { return a.count - b.count })
		candidates = func(yield func(*ACL) bool) { smallest.all(func(_ ACL, a *ACL) bool { return yield(a) }) }
	}
	for a := range candidates {
		if f.Matches(a) {
			selected = append(selected, a)
		}
	}
	return selected
}

// Count returns how many ACLs, credentials and quotas there are.
func (r *Rules) Count() int { return r.aclCount + r.credentials.count + r.quotas.Count() }

// Quotas returns the quotas, or nil when there are none.
func (r *Rules) Quotas() *Quotas {
	if r.quotas.Count() == 0 {
		return nil
	}
	return &r.quotas
}

// Credential returns a user's credential for a mechanism, or nil.
func (r *Rules) Credential(mechanism Mechanism, user string) *Credential {
	return r.credentials.get(credentialKey{mechanism, user})
}

// Users yields the users that have credentials, with their mechanisms, sorted.
func (r *Rules) Users() iter.Seq2[string, []Mechanism] {
	users := map[string][]Mechanism{}
	for key := range r.credentials.all {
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
		for _, a := range acls.all {
			if a.covers(o) && a.matches(p, host) {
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
		for _, a := range acls.all {
			if a.Permission == Deny && a.covers(o) && a.matches(p, host) {
				return true
			}
		}
	}
	return false
}

// about yields the ACLs whose patterns match a resource.
func (r *Rules) about(resource Resource) iter.Seq[aclSet] {
	return func(yield func(aclSet) bool) {
		if !yield(r.byPattern.get(pattern{resource.Type, Literal, resource.Name})) || !yield(r.byPattern.get(pattern{resource.Type, Literal, "*"})) {
			return
		}
		for _, length := range r.prefixes.get(resource.Type) {
			if length > len(resource.Name) || !yield(r.byPattern.get(pattern{resource.Type, Prefixed, resource.Name[:length]})) {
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

// setACL adds an ACL or removes it.
func (r *Rules) setACL(a *ACL, present bool) {
	if r.hasACL(a) == present {
		return
	}
	indexACL(&r.byPattern, a.pattern(), a, present)
	indexACL(&r.byPrincipal, a.Principal, a, present)
	if !present {
		r.aclCount--
		return
	}
	r.aclCount++
	lengths := r.prefixes.get(a.Resource)
	if i, found := slices.BinarySearch(lengths, len(a.Name)); a.Pattern == Prefixed && !found {
		r.prefixes.set(a.Resource, slices.Insert(slices.Clone(lengths), i, len(a.Name)))
	}
}

func indexACL[K comparable](index *table[K, aclSet], key K, a *ACL, present bool) {
	acls := index.get(key)
	if present {
		acls.set(*a, a)
	} else {
		acls.remove(*a)
	}
	if acls.count == 0 {
		index.remove(key)
	} else {
		index.set(key, acls)
	}
}

// setCredential replaces a credential, or removes it if c is nil.
func (r *Rules) setCredential(key credentialKey, c *Credential) {
	if c == nil && r.credentials.get(key) == nil {
		return
	}
	r.countProfile(key.user, -1)
	if c == nil {
		r.credentials.remove(key)
	} else {
		r.credentials.set(key, c)
	}
	r.countProfile(key.user, +1)
}
