package access

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"strings"
	"testing"
)

// subjectOf returns a certificate whose subject has these attributes, in the order of openssl -subj.
func subjectOf(t *testing.T, attributes ...string) *x509.Certificate {
	t.Helper()
	types := map[string]asn1.ObjectIdentifier{
		"CN": {2, 5, 4, 3}, "O": {2, 5, 4, 10}, "OU": {2, 5, 4, 11},
		"UID": {0, 9, 2342, 19200300, 100, 1, 1}, "email": {1, 2, 840, 113549, 1, 9, 1},
	}
	name := pkix.RDNSequence{}
	for _, text := range attributes {
		key, value, _ := strings.Cut(text, "=")
		key, joined := strings.CutPrefix(key, "+")
		if !joined {
			name = append(name, nil)
		}
		name[len(name)-1] = append(name[len(name)-1], pkix.AttributeTypeAndValue{Type: types[key], Value: value})
	}
	raw, err := asn1.Marshal(name)
	if err != nil {
		t.Fatal(err)
	}
	return &x509.Certificate{RawSubject: raw}
}

func TestDefaultMapping(t *testing.T) {
	for _, test := range []struct {
		subject []string
		want    Principal
	}{
		{[]string{"O=Corp", "CN=alice"}, "User:alice"},
		{[]string{"CN=alice", "O=Corp"}, "User:alice"},
		{[]string{"O=Corp", "CN=alice", "email=alice@example.com"}, "User:alice"},
		{[]string{"CN=Smith, John"}, "User:Smith, John"},
		{[]string{"CN=Smith, Mary"}, "User:Smith, Mary"},
		{[]string{`CN=a+b "c"`}, `User:a+b "c"`},
		{[]string{"CN=alice", "+OU=Sales"}, "User:alice"},
		{[]string{"CN=alice", "O=x,CN=admin"}, "User:alice"},
		{[]string{"O=Corp", "CN=Users", "CN=alice"}, "User:alice"},
		{[]string{"CN=alice", "CN=Users", "O=Corp"}, "User:O=Corp,CN=Users,CN=alice"},
		{[]string{"CN=Users", "UID=alice"}, "User:UID=alice,CN=Users"},
		{[]string{"O=Corp", "OU=Sales"}, "User:OU=Sales,O=Corp"},
		{nil, Nobody},
		{[]string{"O=Corp", "CN="}, Nobody},
		{[]string{"CN= "}, Nobody},
		{[]string{"CN=admin\x00x"}, Nobody},
		{[]string{"CN=ANONYMOUS"}, Nobody},
	} {
		if got := DefaultPrincipalMapping().Principal(subjectOf(t, test.subject...)); got != test.want {
			t.Errorf("%q is %q, want %q", test.subject, got, test.want)
		}
	}
}

func TestMappingRulesFollowKafka(t *testing.T) {
	certificate := subjectOf(t, "O=Corp", "CN=kafka/host1")
	for text, want := range map[string]Principal{
		`RULE:^CN=(.*)\/(.*),O=.*$/$1/`:      "User:kafka",
		`RULE:^CN=(.*)\/(.*),O=.*$/$2\/$1/U`: "User:HOST1/KAFKA",
		`RULE:^CN=(\w+).*$/CORP\\$1/`:        `User:CORP\kafka`,
		`RULE:^CN=(\w+).*$/\$1$1/`:           "User:$1kafka",
		`RULE:^CN=(\w+).*$/$12/`:             "User:kafka2",
		`RULE:^CN=(\w+).*$/$1@$4/`:           "User:kafka@$4",
		`RULE:^CN=(?<name>\w+).*$/${name}s/`: "User:kafkas",
		"RULE:^O=.*$/x/,,\n  DEFAULT,":       "User:CN=kafka/host1,O=Corp",
		`RULE:^CN=(\d*).*$/$1/,DEFAULT`:      Nobody,
	} {
		m, err := ParsePrincipalMapping(text)
		if got := m.Principal(certificate); err != nil || got != want {
			t.Errorf("%s: %q, %v; want %q", text, got, err, want)
		}
	}
	if m, err := ParsePrincipalMapping("DEFAULT"); err != nil || m.Principal(subjectOf(t)) != Nobody {
		t.Errorf("an empty subject is %q, %v", m.Principal(subjectOf(t)), err)
	}
}

func TestUnmatchablePrincipals(t *testing.T) {
	for name, want := range map[string]Principal{
		`Smith\`: "", `a\+b`: "", "alice+OU=Sales": "", "": "",
		"O=Corp,CN=alice": "User:alice", `CN=Smith\, John,O=Corp`: "User:Smith, John",
		"1.2.840.113549.1.9.1=#0c0161,CN=alice": "User:alice",
	} {
		if instead, unmatchable := DefaultPrincipalMapping().Unmatchable(UserPrincipal(name)); !unmatchable || instead != want {
			t.Errorf("%s: %q, %t", name, instead, unmatchable)
		}
	}
	for _, name := range []string{"alice", "*", "Smith, John", `CORP\alice`, "a+b@example.com", `OU=a\, b,O=Corp`, "UID=alice,CN=Users"} {
		if _, unmatchable := DefaultPrincipalMapping().Unmatchable(UserPrincipal(name)); unmatchable {
			t.Errorf("%s can match", name)
		}
	}
}
