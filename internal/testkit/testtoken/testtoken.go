// Package testtoken issues OpenID tokens for tests.
package testtoken

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
)

// An Issuer signs tokens with a key of its own.
type Issuer struct {
	KeyID string

	t   testing.TB
	key *ecdsa.PrivateKey
}

// New returns an issuer with a new key.
func New(t testing.TB, keyID string) *Issuer {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(t, err)
	return &Issuer{KeyID: keyID, t: t, key: key}
}

// Keys returns the public keys of issuers as a JSON Web Key Set.
func Keys(t testing.TB, issuers ...*Issuer) []byte {
	t.Helper()
	var set jose.JSONWebKeySet
	for _, i := range issuers {
		set.Keys = append(set.Keys, jose.JSONWebKey{Key: i.key.Public(), KeyID: i.KeyID, Algorithm: string(jose.ES256), Use: "sig"})
	}
	text, err := json.Marshal(set)
	check(t, err)
	return text
}

// KeysFile writes Keys to a temporary file and returns its name.
func KeysFile(t testing.TB, issuers ...*Issuer) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "keys.json")
	check(t, os.WriteFile(name, Keys(t, issuers...), 0o600))
	return name
}

// Token returns a user's token with the issuer "test" and the audience "stela". With a negative
// lifetime, it has expired.
func (i *Issuer) Token(user string, lifetime time.Duration) string {
	i.t.Helper()
	return i.Issue(map[string]any{"sub": user, "iss": "test", "aud": "stela", "exp": time.Now().Add(lifetime).Unix()})
}

// Issue returns a token with exactly these claims.
func (i *Issuer) Issue(claims map[string]any) string {
	i.t.Helper()
	return Sign(i.t, jose.SigningKey{Algorithm: jose.ES256, Key: jose.JSONWebKey{Key: i.key, KeyID: i.KeyID}}, claims)
}

// Sign returns a token that is signed with any key and algorithm.
func Sign(t testing.TB, key jose.SigningKey, claims map[string]any) string {
	t.Helper()
	signer, err := jose.NewSigner(key, nil)
	check(t, err)
	text, err := json.Marshal(claims)
	check(t, err)
	signed, err := signer.Sign(text)
	check(t, err)
	token, err := signed.CompactSerialize()
	check(t, err)
	return token
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
