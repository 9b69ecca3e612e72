package certs

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestFirstToExpire(t *testing.T) {
	now := time.Now().Truncate(time.Second)
	keyOf := func(name string) ed25519.PrivateKey {
		seed := sha256.Sum256([]byte(name))
		return ed25519.NewKeyFromSeed(seed[:])
	}
	// Each certificate of a list is written as its subject, its issuer and the days until it expires.
	issue := func(list string) (all []*x509.Certificate) {
		for text := range strings.SplitSeq(list, ",") {
			var subject, issuer string
			var days int
			if _, err := fmt.Sscan(text, &subject, &issuer, &days); err != nil {
				t.Fatal(err)
			}
			der, err := x509.CreateCertificate(rand.Reader,
				&x509.Certificate{Subject: pkix.Name{CommonName: subject}, NotAfter: now.Add(time.Duration(days) * 24 * time.Hour), IsCA: subject != "node", BasicConstraintsValid: true},
				&x509.Certificate{Subject: pkix.Name{CommonName: issuer}}, keyOf(subject).Public(), keyOf(issuer))
			if err != nil {
				t.Fatal(err)
			}
			certificate, err := x509.ParseCertificate(der)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, certificate)
		}
		return all
	}
	for name, test := range map[string]struct{ own, cas, want string }{
		"leaf":                  {"node root 5", "root root 9", "node 5"},
		"intermediate":          {"node team 365, team root 2", "root root 900", "team 2"},
		"expired intermediate":  {"node team 365, team root -1", "root root 900", "team -1"},
		"trusted intermediate":  {"node team 365", "team root 3, root root 1", "team 3"},
		"root":                  {"node team 365, team root 400", "root root 2", "root 2"},
		"CA of others":          {"node root 365", "old old 1, root root 900", "node 365"},
		"reissued root":         {"node root 365", "root root 1, root root 900", "node 365"},
		"old copy of the root":  {"node root 365, root root 900", "root root 2", "root 2"},
		"expired cross-signing": {"node team 90, team root 400, root old -1", "root root 900", "node 90"},
		"public CA":             {"node team 90, team public 4", "root root 900", "team 4"},
		"signed by each other":  {"node a 90, a b 80, b a 70", "root root 900", "b 70"},
	} {
		chain, pair := issue(test.own), &tls.Certificate{}
		for _, certificate := range chain {
			pair.Leaf, pair.Certificate = chain[0], append(pair.Certificate, certificate.Raw)
		}
		c := &Certificates{checked: now.Add(time.Hour), current: contents{cas: &authorities{list: issue(test.cas)}, certificate: pair}}
		first := c.FirstToExpire()
		if got := fmt.Sprintf("%s %d", first.Subject.CommonName, first.NotAfter.Sub(now)/(24*time.Hour)); got != test.want {
			t.Errorf("%s: got %s, want %s", name, got, test.want)
		}
	}
}
