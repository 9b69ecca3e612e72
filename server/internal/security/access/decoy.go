package access

import (
	"bytes"
	"crypto/sha3"
	"fmt"
)

// SCRAM sends a credential's salt and iteration count before the client has proved anything. An
// unknown user therefore gets a decoy: a credential that matches no password. The tool that sets a
// password chooses the salt, so decoys imitate the credentials that the cluster really has.

const (
	// defaultSaltBytes is the length of the salts that 'stela user set' creates.
	defaultSaltBytes = 24
	// textSaltDigits are the characters of the salts that Kafka's Java tools create.
	textSaltDigits = "0123456789abcdefghijklmnopqrstuvwxyz"
)

// A shape is what a client can tell about a credential without knowing the password.
type shape struct {
	iterations int
	saltBytes  int
	textSalt   bool
}

// A profile holds the shapes of one user's credentials. A user with a single credential has that
// shape for both mechanisms.
type profile struct{ sha256, sha512 shape }

func shapeOf(c *Credential) shape {
	return shape{c.Iterations, len(c.Salt), len(bytes.Trim(c.Salt, textSaltDigits)) == 0}
}

func (r *Rules) profile(user string) (p profile, exists bool) {
	first, second := r.Credential(SHA256, user), r.Credential(SHA512, user)
	switch {
	case first == nil && second == nil:
		return profile{}, false
	case first == nil:
		first = second
	case second == nil:
		second = first
	}
	return profile{shapeOf(first), shapeOf(second)}, true
}

// countProfile adds to the number of users that have the same profile as one, if that user exists.
func (r *Rules) countProfile(user string, change int) {
	p, exists := r.profile(user)
	switch count := r.profiles.get(p) + change; {
	case !exists:
	case count == 0:
		r.profiles.remove(p)
	default:
		r.profiles.set(p, count)
	}
}

// credential returns a user's credential, or a decoy. It computes the decoy in both cases, so that
// the response time does not reveal the user either.
func (a *Authenticator) credential(m Mechanism, user string) *Credential {
	rules := a.rules()
	fallback := shape{iterations: DefaultIterations, saltBytes: defaultSaltBytes}
	chosen, best := profile{fallback, fallback}, []byte(nil)
	for p := range rules.profiles.all {
		// The highest hash wins, so a name keeps its profile when users of known profiles are added.
		if rank := a.derive(rules, 8, "profile", fmt.Sprint(p), user); bytes.Compare(rank, best) > 0 {
			chosen, best = p, rank
		}
	}
	if own, exists := rules.profile(user); exists {
		chosen = own
	}
	s := chosen.sha256
	if m == SHA512 {
		s = chosen.sha512
	}
	salt := a.derive(rules, s.saltBytes, "user salt", m.String(), user)
	if s.textSalt {
		for i, b := range salt {
			salt[i] = textSaltDigits[int(b)%len(textSaltDigits)]
		}
		// These salts are 130-bit numbers in base 36. The first of 26 digits is always 1.
		if len(salt) == 26 {
			salt[0] = '1'
		} else if salt[0] == '0' {
			salt[0] = 'z'
		}
	}
	decoy := a.decoy(m, salt, s.iterations)
	if c := rules.Credential(m, user); c != nil {
		return c
	}
	return decoy
}

// decoy returns a credential whose keys are derived from a secret that no client knows.
func (a *Authenticator) decoy(m Mechanism, salt []byte, iterations int) *Credential {
	return &Credential{
		Iterations: iterations, Salt: salt,
		StoredKey: keyed(m, a.secret, "stored key"), ServerKey: keyed(m, a.secret, "server key"),
	}
}

// derive returns n bytes that look random to clients and depend only on the labels. All nodes
// derive the same bytes once the cluster has a user, just as they all send the same real salts.
func (a *Authenticator) derive(rules *Rules, n int, labels ...string) []byte {
	secret := []byte(rules.tokens.secret)
	if len(secret) == 0 {
		secret = a.secret
	}
	return sha3.SumSHAKE256(fmt.Appendf(nil, "%x %q", secret, labels), n)
}
