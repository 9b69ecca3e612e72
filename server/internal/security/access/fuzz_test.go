package access

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/testtoken"
	"github.com/stela-db/stela/log/record"
)

// No messages log a client in that has neither the password nor a signed token.
func FuzzLogin(f *testing.F) {
	const password = "a password that no fuzzer guesses"
	credential, err := NewCredential(SHA256, password, 4096)
	if err != nil {
		f.Fatal(err)
	}
	rules, err := new(Rules).Apply(CredentialRow(SHA256, "alice", credential))
	if err != nil {
		f.Fatal(err)
	}
	a := tokenAuthenticator(f, OAuthConfig{KeysURL: "file://" + testtoken.KeysFile(f, testtoken.New(f, "key"))})
	a.rules = func() *Rules { return rules }
	f.Add(uint8(0), "n,,n=alice,r=nonce", "c=biws,r=NONCE,p=AAAA")
	f.Add(uint8(1), "n,a=bob,n=id,r=nonce,tokenauth=true", "c=biws,r=NONCE,p=")
	f.Add(uint8(2), "\x00alice\x00guess", "")
	f.Add(uint8(3), "n,a=alice,\x01auth=Bearer "+testtoken.New(f, "key").Issue(map[string]any{"sub": "alice"})+"\x01\x01", "\x01")
	mechanisms := a.Mechanisms(true, false)
	f.Fuzz(func(t *testing.T, mechanism uint8, first, second string) {
		e, err := a.Start(mechanisms[int(mechanism)%len(mechanisms)], true, false)
		if err != nil {
			t.Fatal(err)
		}
		response, principal, _ := e.Step(t.Context(), []byte(first))
		if principal == "" && len(response) > 0 {
			nonce, _, _ := strings.Cut(strings.TrimPrefix(string(response), "r="), ",")
			_, principal, _ = e.Step(t.Context(), []byte(strings.Replace(second, "NONCE", nonce, 1)))
		}
		if claimed := e.ClaimedUser(); principal != "" && !strings.Contains(first, password) {
			t.Errorf("%q is logged in as %s", claimed, principal)
		}
	})
}

func FuzzKeySet(f *testing.F) {
	f.Add(testtoken.Keys(f, testtoken.New(f, "key")))
	f.Add([]byte(`{"keys":[{"kty":"oct","k":"AAAA"},{"kty":"RSA","n":"AQAB","e":"AQAB"}]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		parsed, err := parseKeys(text)
		if (err == nil) != (len(parsed) > 0) || len(parsed) > maxKeys {
			t.Errorf("%d keys, %v", len(parsed), err)
		}
		for _, key := range parsed {
			if !key.IsPublic() {
				t.Errorf("key %q is not public", key.KeyID)
			}
		}
	})
}

// A certificate names a valid user or nobody, whatever the rules are.
func FuzzPrincipalMapping(f *testing.F) {
	name, err := asn1.Marshal(pkix.Name{CommonName: "a,b", Organization: []string{" x", "#y"}}.ToRDNSequence())
	if err != nil {
		f.Fatal(err)
	}
	f.Add(`RULE:^CN=(.*?),O=(.*)$/$1@$2/L,DEFAULT`, name)
	f.Add(`RULE:.*/ANONYMOUS/`, name)
	f.Add("DEFAULT", []byte(`CN=a\,b,O=x`))
	f.Fuzz(func(t *testing.T, rules string, subject []byte) {
		DefaultPrincipalMapping().Unmatchable(UserPrincipal(string(subject))) // It parses the text of a subject, and must not panic.
		mapping, err := ParsePrincipalMapping(rules)
		if err != nil {
			mapping = DefaultPrincipalMapping()
		}
		mapping = append(mapping, wholeSubject) // Without a matching rule, the client is anonymous by design.
		if p := mapping.Principal(&x509.Certificate{RawSubject: subject}); p != Nobody && (p == Anonymous || p.Name() == "") {
			t.Errorf("the principal is %q", p)
		}
	})
}

// A row is either corrupt or survives a snapshot.
func FuzzRows(f *testing.F) {
	token, err := NewToken("User:a", "User:b", []Principal{"User:c"}, time.Unix(1e9, 0), time.Hour, time.Minute)
	if err != nil {
		f.Fatal(err)
	}
	for _, row := range append(token.CreateRows(),
		ACLRow(&ACL{Topic, Literal, "t", "User:a", "*", Read, Allow}, false),
		CredentialRow(SHA256, "a", &Credential{Iterations: 4096, Salt: []byte("salt")}),
		QuotaRow(&Quota{Type: ProducerByteRate}, new(1.0)),
	) {
		f.Add(row.Key, row.Value)
	}
	snapshot := func(r *Rules) (all []Row) {
		r.Rows(func(row Row) error {
			all = append(all, row)
			return nil
		})
		return all
	}
	f.Fuzz(func(t *testing.T, key, value []byte) {
		rules, err := new(Rules).Apply(Row{bytes.Clone(key), bytes.Clone(value)})
		if err != nil {
			if !errors.Is(err, record.ErrCorrupt) {
				t.Error(err)
			}
			return
		}
		if again, err := new(Rules).Apply(snapshot(rules)...); err != nil || !reflect.DeepEqual(snapshot(again), snapshot(rules)) {
			t.Errorf("the rows %q do not read back: %v", snapshot(rules), err)
		}
	})
}

func FuzzNames(f *testing.F) {
	for _, text := range []string{"describe-configs", "TRANSACTIONAL_ID", "SCRAM-SHA-512", "::ffff:10.0.0.1", "fe80::1%eth0"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		readsBack(t, text, ParseOperation)
		readsBack(t, text, ParseResourceType)
		readsBack(t, text, ParseMechanism)
		if host := CanonicalHost(text); CanonicalHost(host) != host {
			t.Errorf("%q is not canonical", host)
		}
	})
}

func readsBack[T interface{ String() string }](t *testing.T, text string, parse func(string) (T, error)) {
	if value, err := parse(text); err == nil {
		if again, err := parse(value.String()); err != nil || again.String() != value.String() {
			t.Errorf("%s reads back as %s, %v", value, again, err)
		}
	}
}
