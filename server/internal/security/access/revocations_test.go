package access

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// rulesOf parses ACLs for topics, such as "+ann Read shop-*, -bob All * 10.0.0.1".
func rulesOf(t *testing.T, text string) *Rules {
	t.Helper()
	rules := &Rules{}
	for _, line := range strings.FieldsFunc(text, func(r rune) bool { return r == ',' }) {
		words := append(strings.Fields(line), anyHost)
		operation, _ := ParseOperation(words[1])
		a := ACL{Topic, Literal, words[2], UserPrincipal(words[0][1:]), words[3], operation, Allow}
		if prefix, ok := strings.CutSuffix(a.Name, "*"); ok && prefix != "" {
			a.Pattern, a.Name = Prefixed, prefix
		}
		if words[0][0] == '-' {
			a.Permission = Deny
		}
		rules = change(t, rules, ACLRow(&a, false))
	}
	return rules
}

func sortedACLs(r *Rules) (all []string) {
	for a := range r.ACLs() {
		all = append(all, a.String())
	}
	slices.Sort(all)
	return all
}

func TestRevokedACLs(t *testing.T) {
	for _, test := range []struct {
		earlier, later, want string
		open                 bool
	}{
		{earlier: "+ann Read a, +bob Read a", later: "+bob Read a, +eve Read a", want: "+bob Read a"},
		{earlier: "+* Read *, -ann Read a", later: "+* Read *, -bob Read a", want: "+* Read *, -ann Read a, -bob Read a"},
		{earlier: "+ann All *", later: "+ann Read shop-* 10.0.0.1", want: "+ann Read shop-* 10.0.0.1"},
		{earlier: "+ann Read shop-a", later: "+* All shop-*", want: "+ann Read shop-a"},
		{earlier: "+* Read a", later: "+ann Describe *", want: "+ann Describe a"},
		{earlier: "+ann Read a 10.0.0.1", later: "+ann Read a 10.0.0.2, +ann Write a, +ann Read b"},
		{earlier: "+ann Read __audit_log", later: "+ann Read *"},
		{earlier: "+ann Read *", later: "+ann Read __audit_log"},
		{earlier: "+ann Read a, +ann Read b", later: "+bob Read a, +ann Read b, +bob Read b", want: "+bob Read a, +ann Read b", open: true},
	} {
		earlier := rulesOf(t, test.earlier)
		changed, described := earlier.Revocations(rulesOf(t, test.later), test.open)
		if got := sortedACLs(change(t, earlier, changed...)); !slices.Equal(got, sortedACLs(rulesOf(t, test.want))) || len(described) != len(changed) {
			t.Errorf("%+v: got %q by %v", test, got, described)
		}
	}
}

func TestRevokedLogins(t *testing.T) {
	now := time.Now()
	old, fresh := &Credential{Iterations: 1}, &Credential{Iterations: 2}
	gone, shortened, renewed := newToken(t, now), newToken(t, now), newToken(t, now)
	gone.ID, shortened.ID = "gone", "shortened"
	earlier := change(t, &Rules{}, slices.Concat(gone.CreateRows(), shortened.CreateRows(), renewed.CreateRows(), []Row{
		CredentialRow(SHA256, "ann", old), CredentialRow(SHA256, "bob", old), CredentialRow(SHA512, "carl", old),
	})...)
	later := change(t, earlier, append(gone.RemoveRows(), shortened.ExpiryRow(shortened.Issued), renewed.ExpiryRow(renewed.Latest),
		CredentialRow(SHA256, "ann", nil), CredentialRow(SHA256, "bob", nil), CredentialRow(SHA512, "bob", fresh), CredentialRow(SHA256, "eve", fresh))...)
	changed, described := earlier.Revocations(later, false)
	const want = `[{removed delegation token gone of User:alice} {removed user "ann"} ` +
		`{replaced expiry of delegation token shortened of User:alice} {replaced password of user "bob"}]`
	if fmt.Sprint(described) != want {
		t.Errorf("got %v", described)
	}
	got := change(t, earlier, changed...)
	if again, _ := got.Revocations(later, false); len(again) > 0 || got.Count() != 2 || got.Credential(SHA512, "bob").Iterations != 2 || got.Token(renewed.ID) == nil {
		t.Errorf("%d credentials remain, and %d rows are not applied", got.Count(), len(again))
	}
}
