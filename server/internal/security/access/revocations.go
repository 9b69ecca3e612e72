package access

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// A Revocation is one change that takes access away.
type Revocation struct {
	Action string `json:"action"` // removed, replaced or added
	What   string `json:"what"`   // such as: user "ann"
}

// Revocations returns the rows that leave these rules only the access that later ones still grant, with
// the later passwords, and says what the rows do. openWithoutACL is Authorizer.AllowWithoutACL.
func (r *Rules) Revocations(later *Rules, openWithoutACL bool) ([]Row, []Revocation) {
	v := revoker{earlier: r, later: later}
	v.users()
	v.acls(openWithoutACL)
	v.tokens()
	slices.SortFunc(v.described, func(a, b Revocation) int {
		return cmp.Or(cmp.Compare(a.Action, b.Action), cmp.Compare(a.What, b.What))
	})
	return v.rows, v.described
}

// MissingFrom describes the users, allowing ACLs and delegation tokens of these rules that others lack.
func (r *Rules) MissingFrom(other *Rules) (missing []string) {
	_, revocations := r.Revocations(other, false)
	for _, revocation := range revocations {
		if revocation.Action == "removed" {
			missing = append(missing, revocation.What)
		}
	}
	return missing
}

// Merge returns these rules with the changes that have led from base to other. Where both have changed the
// same user, ACL or token, other wins.
func (r *Rules) Merge(base, other *Rules) (*Rules, error) {
	var changed []Row
	left := map[string][]byte{} // the rows of base that other lacks, as far as it has been visited
	err := cmp.Or(base.Rows(func(row Row) error {
		left[string(row.Key)] = row.Value
		return nil
	}), other.Rows(func(row Row) error {
		if value, had := left[string(row.Key)]; !had || !bytes.Equal(value, row.Value) {
			changed = append(changed, row)
		}
		delete(left, string(row.Key))
		return nil
	}))
	if err != nil {
		return nil, err
	}
	for _, key := range slices.Sorted(maps.Keys(left)) {
		changed = append(changed, Row{Key: []byte(key)})
	}
	return r.Apply(changed...)
}

// A revoker collects the result of Revocations.
type revoker struct {
	earlier, later *Rules
	rows           []Row
	described      []Revocation
}

func (v *revoker) note(action, what string, rows ...Row) {
	v.rows, v.described = append(v.rows, rows...), append(v.described, Revocation{action, what})
}

func (v *revoker) users() {
	for user := range v.earlier.Users() {
		var changed []Row
		for _, m := range []Mechanism{SHA256, SHA512} {
			if row := CredentialRow(m, user, v.later.Credential(m, user)); !bytes.Equal(row.Value, CredentialRow(m, user, v.earlier.Credential(m, user)).Value) {
				changed = append(changed, row)
			}
		}
		if _, exists := v.later.profile(user); !exists {
			v.note("removed", fmt.Sprintf("user %q", user), changed...)
		} else if len(changed) > 0 {
			v.note("replaced", fmt.Sprintf("password of user %q", user), changed...)
		}
	}
}

func (v *revoker) acls(openWithoutACL bool) {
	result := map[ACL]bool{}
	var granted []ACL // only by the later rules
	for a := range v.later.ACLs() {
		if a.Permission == Deny {
			result[*a] = true
		} else if !v.earlier.hasACL(a) {
			granted = append(granted, *a)
		}
	}
	for a := range v.earlier.ACLs() {
		if a.Permission == Deny || v.later.hasACL(a) {
			result[*a] = true
			continue
		}
		// If the ACL was replaced with a wider or a narrower one, the access that both allow was never revoked.
		for i := range granted {
			if both, ok := a.overlap(&granted[i]); ok {
				result[both] = true
			}
		}
	}
	if openWithoutACL { // A resource that the later ACLs have closed must not be left without any.
		closed := map[pattern]bool{}
		for a := range result {
			closed[a.pattern()] = true
		}
		for _, a := range granted {
			if !closed[a.pattern()] {
				result[a] = true
			}
		}
	}
	for a := range v.earlier.ACLs() {
		if !result[*a] {
			v.note("removed", "ACL "+a.String(), ACLRow(a, true))
		}
	}
	for a := range result {
		if !v.earlier.hasACL(&a) {
			v.note("added", "ACL "+a.String(), ACLRow(&a, false))
		}
	}
}

// overlap returns the ACL that allows only what two others both allow.
func (a *ACL) overlap(b *ACL) (both ACL, ok bool) {
	switch {
	case a.Resource != b.Resource || a.namesAuditLog() != b.namesAuditLog():
		return both, false
	case a.includes(b):
		both = *b
	case b.includes(a):
		both = *a
	default:
		return both, false
	}
	both.Principal, both.Host, both.Operation = a.Principal, a.Host, a.Operation
	if a.Principal == everybody {
		both.Principal = b.Principal
	}
	if a.Host == anyHost {
		both.Host = b.Host
	}
	if a.covers(b.Operation) {
		both.Operation = b.Operation
	}
	return both, b.matches(both.Principal, both.Host) && b.covers(both.Operation)
}

func (v *revoker) tokens() {
	for t := range v.earlier.Tokens() {
		what := fmt.Sprintf("delegation token %s of %s", t.ID, t.Owner)
		if later := v.later.Token(t.ID); later == nil {
			v.note("removed", what, t.RemoveRows()...)
		} else if later.Expires.Before(t.Expires) {
			v.note("replaced", "expiry of "+what, t.ExpiryRow(later.Expires))
		}
	}
}
