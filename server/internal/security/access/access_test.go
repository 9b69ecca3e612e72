package access

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"strings"
	"testing"

	"github.com/xdg-go/scram"

	"github.com/stela-db/stela/log/record"
)

func withACLs(t testing.TB, acls ...ACL) *Rules {
	t.Helper()
	rules := &Rules{}
	for i := range acls {
		if err := acls[i].Check(); err != nil {
			t.Fatalf("%v: %v", &acls[i], err)
		}
		var err error
		if rules, err = rules.Apply(ACLRow(&acls[i], false)); err != nil {
			t.Fatal(err)
		}
	}
	return rules
}

func TestAllows(t *testing.T) {
	const alice, bob = Principal("User:alice"), Principal("User:bob")
	rules := withACLs(t,
		ACL{Topic, Literal, "orders", alice, "*", Read, Allow},
		ACL{Topic, Prefixed, "shop-", alice, "*", Write, Allow},
		ACL{Topic, Literal, "shop-secret", alice, "*", All, Deny},
		ACL{Topic, Literal, "*", everybody, "10.0.0.1", Describe, Allow},
		ACL{Group, Literal, "*", bob, "*", All, Allow},
		ACL{Cluster, Literal, ClusterName, bob, "*", AlterConfigs, Allow},
	)
	for _, test := range []struct {
		principal Principal
		host      string
		operation Operation
		resource  Resource
		want      bool
	}{
		{alice, "1.1.1.1", Read, Resource{Topic, "orders"}, true},
		{alice, "1.1.1.1", Describe, Resource{Topic, "orders"}, true}, // who may read may describe
		{alice, "1.1.1.1", Write, Resource{Topic, "orders"}, false},
		{alice, "1.1.1.1", Read, Resource{Topic, "orders2"}, false},
		{alice, "1.1.1.1", Write, Resource{Topic, "shop-a"}, true},
		{alice, "1.1.1.1", Write, Resource{Topic, "shop-"}, true},
		{alice, "1.1.1.1", Write, Resource{Topic, "shop"}, false},
		{alice, "1.1.1.1", Write, Resource{Topic, "shop-secret"}, false}, // the one that denies wins
		{alice, "1.1.1.1", Describe, Resource{Topic, "shop-secret"}, false},
		{alice, "1.1.1.1", Read, Resource{Group, "orders"}, false},
		{bob, "1.1.1.1", Describe, Resource{Topic, "orders"}, false},
		{bob, "10.0.0.1", Describe, Resource{Topic, "orders"}, true},
		{bob, "1.1.1.1", Delete, Resource{Group, "any"}, true},
		{bob, "1.1.1.1", DescribeConfigs, TheCluster, true},
		{bob, "1.1.1.1", Alter, TheCluster, false},
	} {
		if got := rules.allows(test.principal, test.host, test.operation, test.resource); got != test.want {
			t.Errorf("%s from %s: %s %s: %v", test.principal, test.host, test.operation, test.resource, got)
		}
	}
	if !rules.allowsSome(alice, "1.1.1.1", Write, Topic) || rules.allowsSome(bob, "1.1.1.1", Write, Topic) {
		t.Error("alice may write to some topic, and bob to none")
	}
}

// TestAllowsSomeUnlessDenied: what is allowed counts for nothing where something wider is denied.
func TestAllowsSomeUnlessDenied(t *testing.T) {
	allow := ACL{Topic, Prefixed, "shop-", "User:a", "*", Write, Allow}
	for name, want := range map[string]bool{"shop-": false, "sh": false, "shop-x": true, "other": true} {
		rules := withACLs(t, allow, ACL{Topic, Prefixed, name, "User:a", "*", Write, Deny})
		if got := rules.allowsSome("User:a", "h", Write, Topic); got != want {
			t.Errorf("denied %q: %v", name, got)
		}
	}
	if withACLs(t, allow, ACL{Topic, Literal, "*", everybody, "*", All, Deny}).allowsSome("User:a", "h", Write, Topic) {
		t.Error("everything is denied to everybody")
	}
}

func TestAuthorizer(t *testing.T) {
	rules := &Rules{}
	a := &Authorizer{Rules: func() *Rules { return rules }, SuperUsers: []Principal{"User:admin"}}
	anonymous := &Client{Principal: Anonymous, Host: "127.0.0.1"}
	if !a.Allows(&Client{Principal: "User:admin"}, Alter, TheCluster) || a.Allows(anonymous, Read, Resource{Topic, "t"}) {
		t.Error("only super users may do what no ACL allows")
	}
	if err := a.Check(anonymous, Read, Resource{Topic, "t"}); !errors.Is(err, ErrDenied) {
		t.Errorf("check: %v", err)
	}
	a.AllowAnonymous = true
	if !a.Allows(anonymous, Read, Resource{Topic, "t"}) || a.Allows(&Client{Principal: "User:x"}, Read, Resource{Topic, "t"}) {
		t.Error("only those who have not logged in keep their access")
	}
	if (*Authorizer)(nil).Operations(anonymous, Resource{Group, "g"}) != 1<<Read|1<<Delete|1<<Describe|1<<DescribeConfigs|1<<AlterConfigs {
		t.Error("without access control everything is allowed")
	}
}

func TestACLCheck(t *testing.T) {
	good := ACL{Topic, Literal, "t", "User:a", "*", Read, Allow}
	for want, change := range map[string]func(*ACL){
		"resource type": func(a *ACL) { a.Resource = AnyResource },
		"pattern":       func(a *ACL) { a.Pattern = MatchPattern },
		"permission":    func(a *ACL) { a.Permission = AnyPermission },
		"operation":     func(a *ACL) { a.Operation = ClusterAction },
		"name":          func(a *ACL) { a.Name = "" },
		"principal":     func(a *ACL) { a.Principal = "alice" },
		"host":          func(a *ACL) { a.Host = "localhost" },
		"only resource": func(a *ACL) { a.Resource, a.Operation = Cluster, Alter },
	} {
		bad := good
		change(&bad)
		if err := bad.Check(); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
}

func TestFilter(t *testing.T) {
	literal, all, prefixed := ACL{Topic, Literal, "shop-a", "User:a", "*", Read, Allow}, ACL{Topic, Literal, "*", "User:a", "*", Read, Allow},
		ACL{Topic, Prefixed, "shop-", "User:a", "*", Read, Allow}
	name := "shop-a"
	for pattern, want := range map[PatternType][3]bool{
		AnyPattern: {true, false, false}, MatchPattern: {true, true, true}, Literal: {true, false, false}, Prefixed: {false, false, false},
	} {
		f := ACLFilter{Resource: AnyResource, Pattern: pattern, Name: &name, Operation: AnyOperation, Permission: AnyPermission}
		if got := [3]bool{f.Matches(&literal), f.Matches(&all), f.Matches(&prefixed)}; got != want {
			t.Errorf("%s: %v", pattern, got)
		}
	}
}

// TestRowsComeBack also changes rules one row at a time, and finds that older ones stay as they were.
func TestRowsComeBack(t *testing.T) {
	c, err := NewCredential(SHA512, "secret", MinIterations)
	if err != nil {
		t.Fatal(err)
	}
	one := withACLs(t, ACL{Topic, Prefixed, "a", "User:a", "*", Read, Allow}, ACL{Topic, Literal, "a", "User:a", "::1", All, Deny})
	two, err := one.Apply(CredentialRow(SHA512, "a", c), CredentialRow(SHA256, "b", c))
	if err != nil {
		t.Fatal(err)
	}
	loaded := &Rules{}
	var all []Row
	if err := two.Rows(func(row Row) error {
		all = append(all, row)
		return loaded.Load(row)
	}); err != nil {
		t.Fatal(err)
	}
	if len(all) != 4 || loaded.Count() != 4 || one.Count() != 2 || loaded.Credential(SHA512, "a") == nil || !loaded.Credential(SHA512, "a").verify(SHA512, "secret") {
		t.Errorf("%d rows, %d loaded, %d before", len(all), loaded.Count(), one.Count())
	}
	for _, row := range all {
		if two, err = two.Apply(Row{Key: row.Key}); err != nil {
			t.Fatal(err)
		}
	}
	if two.Count() != 0 || two.allows("User:a", "h", Read, Resource{Topic, "abc"}) {
		t.Errorf("%d rows are left", two.Count())
	}
	for _, bad := range []Row{{}, {Key: []byte("?")}, {Key: []byte("a")}, {Key: []byte("u\x01x"), Value: []byte{1}}} {
		if _, err := one.Apply(bad); !errors.Is(err, record.ErrCorrupt) {
			t.Errorf("row %q: %v", bad.Key, err)
		}
	}
}

func authenticator(t *testing.T, m Mechanism, user, password string) *Authenticator {
	t.Helper()
	c, err := NewCredential(m, password, MinIterations)
	if err != nil {
		t.Fatal(err)
	}
	rules, err := (&Rules{}).Apply(CredentialRow(m, user, c))
	if err != nil {
		t.Fatal(err)
	}
	a, err := NewAuthenticator(func() *Rules { return rules })
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func TestSCRAM(t *testing.T) {
	for _, m := range []Mechanism{SHA256, SHA512} {
		a := authenticator(t, m, "alice", "secret")
		login := func(user, password, as string) (Principal, error) {
			client, err := m.generator().NewClient(user, password, as)
			if err != nil {
				t.Fatal(err)
			}
			exchange, err := a.Start(m.String(), false, false)
			if err != nil {
				t.Fatal(err)
			}
			return converse(t, client.NewConversation(), exchange)
		}
		if got, err := login("alice", "secret", ""); err != nil || got != "User:alice" {
			t.Errorf("%s: %q, %v", m, got, err)
		}
		for _, who := range [][3]string{{"alice", "wrong", ""}, {"bob", "secret", ""}, {"alice", "secret", "admin"}} {
			if got, err := login(who[0], who[1], who[2]); !errors.Is(err, ErrAuthentication) || got != "" {
				t.Errorf("%s: %v became %q, %v", m, who, got, err)
			}
		}
	}
}

// converse is an authentication without a network.
func converse(t *testing.T, client *scram.ClientConversation, exchange *Exchange) (Principal, error) {
	t.Helper()
	said := ""
	for {
		token, err := client.Step(said)
		if err != nil {
			t.Fatal(err)
		}
		response, principal, err := exchange.Step(t.Context(), []byte(token))
		if err != nil {
			return "", err
		}
		said = string(response)
		if principal != "" {
			if _, err := client.Step(said); err != nil || !client.Valid() {
				t.Errorf("the client does not believe the server: %v", err)
			}
			return principal, nil
		}
	}
}

// TestSaltsOfUnknownUsers: all nodes of a cluster answer the same one, as they do for users that exist.
func TestSaltsOfUnknownUsers(t *testing.T) {
	c, err := NewCredential(SHA256, "secret", MinIterations)
	if err != nil {
		t.Fatal(err)
	}
	changed, err := (&Rules{}).Prepare([]Row{CredentialRow(SHA256, "alice", c)})
	if err != nil {
		t.Fatal(err)
	}
	rules, err := (&Rules{}).Apply(changed...)
	if err != nil {
		t.Fatal(err)
	}
	var salts []string
	for range 2 {
		node, err := NewAuthenticator(func() *Rules { return rules })
		if err != nil {
			t.Fatal(err)
		}
		salts = append(salts, string(node.credential(SHA256, "nobody").Salt))
	}
	if salts[0] != salts[1] {
		t.Errorf("two nodes answer %x", salts)
	}
}

// TestUnknownUsersLookLikeOthers: what the server says first does not tell which users there are.
func TestUnknownUsersLookLikeOthers(t *testing.T) {
	a := authenticator(t, SHA256, "alice", "secret")
	if one, two := a.credential(SHA256, "nobody"), a.credential(SHA256, "nobody"); string(one.Salt) != string(two.Salt) || len(one.Salt) != len(a.credential(SHA256, "alice").Salt) {
		t.Errorf("salts %x and %x", one.Salt, two.Salt)
	}
}

func TestPlain(t *testing.T) {
	a := authenticator(t, SHA512, "alice", "secret")
	if _, err := a.Start(Plain, false, false); err == nil {
		t.Error("a password in clear text was accepted without TLS")
	}
	for token, want := range map[string]Principal{
		"\x00alice\x00secret": "User:alice", "alice\x00alice\x00secret": "User:alice",
		"\x00alice\x00wrong": "", "admin\x00alice\x00secret": "", "alice": "", "\x00\x00": "", "\x00bob\x00secret": "",
	} {
		exchange, err := a.Start(Plain, true, false)
		if err != nil {
			t.Fatal(err)
		}
		if _, got, err := exchange.Step(t.Context(), []byte(token)); got != want || (err == nil) != (want != "") {
			t.Errorf("%q became %q, %v", token, got, err)
		}
	}
}

func certificateOf(t *testing.T, subject pkix.Name) *x509.Certificate {
	t.Helper()
	raw, err := asn1.Marshal(subject.ToRDNSequence())
	if err != nil {
		t.Fatal(err)
	}
	return &x509.Certificate{RawSubject: raw}
}

// TestSubjectsAsInKafka: names of certificates are written as Java writes them.
func TestSubjectsAsInKafka(t *testing.T) {
	domain := pkix.AttributeTypeAndValue{Type: asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 25}, Value: "example"}
	unit := func(name string) pkix.AttributeTypeAndValue {
		return pkix.AttributeTypeAndValue{Type: asn1.ObjectIdentifier{2, 5, 4, 11}, Value: name}
	}
	raw, err := asn1.Marshal(pkix.RDNSequence{
		{domain}, {unit("a")}, {unit("b, c")}, {{Type: asn1.ObjectIdentifier{2, 5, 4, 3}, Value: "x"}, {Type: asn1.ObjectIdentifier{1, 2, 3}, Value: "y"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := parseSubject(raw); err != nil || got.text != `1.2.3=#130179+CN=x,OU=b\, c,OU=a,DC=example` {
		t.Errorf("%+v, %v", got, err)
	}
	if _, err := parseSubject([]byte("?")); err == nil {
		t.Error("a malformed subject has a name")
	}
}

// TestHostsHaveManySpellings: an ACL for an IPv6 address counts however it is written.
func TestHostsHaveManySpellings(t *testing.T) {
	rules := withACLs(t,
		ACL{Topic, Literal, "t", "User:a", "*", Read, Allow},
		ACL{Topic, Literal, "t", "User:a", "2001:DB8:0:0:0:0:0:1", Read, Deny},
	)
	for host, want := range map[string]bool{"2001:db8::1": false, "2001:db8::2": true} {
		if got := rules.allows("User:a", CanonicalHost(host), Read, Resource{Topic, "t"}); got != want {
			t.Errorf("from %s: %v", host, got)
		}
	}
	if got := CanonicalHost("::ffff:10.0.0.1"); got != "10.0.0.1" {
		t.Errorf("an IPv4 address within IPv6: %s", got)
	}
}

func TestPrincipalMapping(t *testing.T) {
	certificate := certificateOf(t, pkix.Name{CommonName: "Alice", OrganizationalUnit: []string{"Sales"}})
	for text, want := range map[string]Principal{
		"DEFAULT":                                 "User:CN=Alice,OU=Sales",
		"RULE:^CN=(.*?),.*$/$1/,DEFAULT":          "User:Alice",
		"RULE:^CN=(.*?),OU=(.*?)$/$1@$2/L":        "User:alice@sales",
		"RULE:^O=(.*)$/$1/ , RULE:CN=(.*)/x$1y/U": "User:XALICE,OU=SALESY",
		"RULE:^O=(.*)$/$1/":                       Anonymous,
		"":                                        Anonymous,
	} {
		m, err := ParsePrincipalMapping(text)
		if err != nil || m.Principal(certificate) != want {
			t.Errorf("%q: %q, %v", text, m.Principal(certificate), err)
		}
	}
	for _, text := range []string{"x", "RULE:a", "RULE:(/b/", "RULE:a/b/X", "DEFAULT DEFAULT x"} {
		if _, err := ParsePrincipalMapping(text); !errors.Is(err, ErrInvalid) {
			t.Errorf("%q: %v", text, err)
		}
	}
}
