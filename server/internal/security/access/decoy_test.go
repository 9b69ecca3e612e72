package access

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
	"time"
)

// challenge returns the salt and the iterations that a client learns without a password.
func challenge(t *testing.T, rules *Rules, m Mechanism, user, extension string) (salt []byte, iterations string) {
	t.Helper()
	a, err := NewAuthenticator(func() *Rules { return rules })
	if err != nil {
		t.Fatal(err)
	}
	exchange, err := a.Start(m.String(), false, false)
	if err != nil {
		t.Fatal(err)
	}
	response, _, err := exchange.Step(t.Context(), []byte("n,,n="+user+",r=nonce"+extension))
	if err != nil {
		t.Fatal(err)
	}
	fields := strings.Split(string(response), ",")
	if salt, err = base64.StdEncoding.DecodeString(strings.TrimPrefix(fields[1], "s=")); err != nil {
		t.Fatal(err)
	}
	return salt, fields[2]
}

func withUser(t *testing.T, rules *Rules, user string, salt []byte, iterations int) *Rules {
	t.Helper()
	c := &Credential{Iterations: iterations, Salt: salt, StoredKey: []byte("stored"), ServerKey: []byte("server")}
	return change(t, rules, CredentialRow(SHA256, user, c), CredentialRow(SHA512, user, c))
}

func TestDecoysLookLikeUsers(t *testing.T) {
	look := func(rules *Rules, m Mechanism, user string) string {
		salt, iterations := challenge(t, rules, m, user, "")
		isText := len(bytes.Trim(salt, "0123456789abcdefghijklmnopqrstuvwxyz")) == 0
		return fmt.Sprintf("%d bytes, text %t, %s", len(salt), isText, iterations)
	}
	mixed, real := &Rules{}, map[string]bool{}
	for tool, c := range map[string]Credential{
		"stela":     {Salt: bytes.Repeat([]byte{200}, 24), Iterations: 4096},
		"java":      {Salt: []byte("1x9k2m4p7q0r3s5t8u6vwyzabc"), Iterations: 8192},
		"long-salt": {Salt: bytes.Repeat([]byte{200}, 100), Iterations: 16384},
	} {
		rules := withUser(t, &Rules{}, tool, c.Salt, c.Iterations)
		for _, m := range []Mechanism{SHA256, SHA512} {
			if got, want := look(rules, m, "nobody"), look(rules, m, tool); got != want {
				t.Errorf("%s, %s: an unknown user has %s, a real one %s", tool, m, got, want)
			}
		}
		mixed, real[look(rules, SHA256, tool)] = withUser(t, mixed, tool, c.Salt, c.Iterations), true
	}
	later, seen := withUser(t, mixed, "new", bytes.Repeat([]byte{201}, 24), 4096), map[string]bool{}
	for i := range 100 {
		user := fmt.Sprint("nobody", i)
		got := look(mixed, SHA256, user)
		if seen[got] = true; !real[got] || look(mixed, SHA512, user) != got || look(later, SHA256, user) != got {
			t.Fatalf("%s has %s, with SHA-512 %s, and later %s", user, got, look(mixed, SHA512, user), look(later, SHA256, user))
		}
	}
	if len(seen) != len(real) {
		t.Errorf("unknown users have %v, real ones %v", seen, real)
	}
}

// The salts of a real user are unrelated to each other, so those of an unknown user must be too.
func TestDecoySaltsAreUnrelated(t *testing.T) {
	const asToken = ",tokenauth=true"
	token := newToken(t, time.Now())
	rules := change(t, withUser(t, &Rules{}, "alice", bytes.Repeat([]byte{200}, 24), 4096), token.CreateRows()...)
	salt, _ := challenge(t, rules, SHA256, "nobody", "")
	if other, _ := challenge(t, rules, SHA512, "nobody", ""); bytes.Equal(salt[:8], other[:8]) {
		t.Error("both mechanisms have the same salt")
	}
	unknown, _ := challenge(t, rules, SHA256, "nobody", asToken)
	if bytes.Equal(salt[:8], unknown[:8]) {
		t.Error("a user and a token of the same name have the same salt")
	}
	first, _ := challenge(t, rules, SHA256, token.ID, asToken)
	if second, _ := challenge(t, rules, SHA256, token.ID, asToken); !bytes.Equal(first, second) || len(first) != len(unknown) {
		t.Errorf("a real token has the salts %x and %x on two nodes, an unknown one %x", first, second, unknown)
	}
}
