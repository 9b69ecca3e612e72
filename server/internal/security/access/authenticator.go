package access

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"
)

// The names of the other mechanisms.
const (
	Plain       = "PLAIN"
	OAuthBearer = "OAUTHBEARER"
)

// ErrAuthentication is wrapped by every refusal. Clients are told only this: the reason goes to the log.
var ErrAuthentication = errors.New("authentication failed: invalid credentials")

// An Authenticator finds out who clients are.
type Authenticator struct {
	// OAuth checks the tokens of an OpenID provider; nil: none are accepted.
	OAuth *OAuth
	// Clock tells until when tokens are valid; nil: time.Now.
	Clock func() time.Time
	// ReservesAdministrator keeps tokens from logging in as Administrator.
	ReservesAdministrator bool

	rules  func() *Rules // the present ones
	secret []byte        // of this process

	hashing chan struct{} // has room for the passwords that may be hashed at a time

	mu       sync.Mutex // guards verified
	verified map[string]*Credential
}

// maxVerified bounds the passwords that are remembered.
const maxVerified = 10_000

// NewAuthenticator returns an Authenticator of the users that rules returns.
func NewAuthenticator(rules func() *Rules) (*Authenticator, error) {
	secret := make([]byte, 32)
	if _, err := rand.Read(secret); err != nil {
		return nil, err
	}
	return &Authenticator{rules: rules, secret: secret, verified: map[string]*Credential{}, hashing: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))}, nil
}

func (a *Authenticator) now() time.Time {
	if a.Clock == nil {
		return time.Now()
	}
	return a.Clock()
}

// Mechanisms returns the names of the SASL mechanisms for a connection. Passwords and tokens in
// clear text need TLS, unless the client is on this machine.
func (a *Authenticator) Mechanisms(encrypted, local bool) []string {
	names := []string{SHA256.String(), SHA512.String()}
	if encrypted || local {
		names = append(names, Plain)
	}
	if a.OAuth != nil && (encrypted || local) {
		names = append(names, OAuthBearer)
	}
	return names
}

// MaxTokenBytes bounds the messages of all mechanisms, maxPasswordTokenBytes those of all but OAUTHBEARER, which are kept until the
// next one.
const (
	MaxTokenBytes         = maxBearerBytes + 1<<10
	maxPasswordTokenBytes = 4 << 10
)

// An Exchange is one authentication under way.
type Exchange struct {
	Mechanism string

	authenticator *Authenticator
	login         login // once it is complete or has failed
	exchange      exchange
}

// A login is what an authentication found out. With an error, the user is who the client says it is.
type login struct {
	user    string
	expires time.Time // by this node's clock; zero: never

	// The session lasts as long as the delegation token or the credential that the client has used.
	token      string // the id; empty without a token
	mechanism  Mechanism
	credential *Credential // nil without a password
}

// Expires returns until when a complete authentication holds, by this node's clock; zero: for ever.
func (e *Exchange) Expires() time.Time { return e.login.expires }

type exchange interface {
	// step answers what the client said. A login with a user says that the client is that user.
	step(ctx context.Context, client []byte) (server []byte, l login, err error)
}

// Start begins an authentication; the mechanism must be one of Mechanisms.
func (a *Authenticator) Start(mechanism string, encrypted, local bool) (*Exchange, error) {
	if !slices.Contains(a.Mechanisms(encrypted, local), mechanism) {
		return nil, fmt.Errorf("SASL mechanism %q is not enabled", mechanism)
	}
	switch mechanism {
	case Plain:
		return &Exchange{Mechanism: mechanism, authenticator: a, exchange: plainExchange{a}}, nil
	case OAuthBearer:
		return &Exchange{Mechanism: mechanism, authenticator: a, exchange: &oauthExchange{authenticator: a}}, nil
	}
	m, err := ParseMechanism(mechanism)
	if err != nil {
		return nil, err
	}
	e, err := a.newSCRAM(m)
	if err != nil {
		return nil, err
	}
	return &Exchange{Mechanism: mechanism, authenticator: a, exchange: e}, nil
}

// Step responds to a message of the client. With a principal the authentication is complete. With
// an error it has failed; if there is also a response, the mechanism requires the client to receive
// and acknowledge it, and the next step fails without one.
func (e *Exchange) Step(ctx context.Context, client []byte) (server []byte, principal Principal, err error) {
	if len(client) > maxPasswordTokenBytes && e.Mechanism != OAuthBearer {
		return nil, "", fmt.Errorf("%w: %s: a message of %d bytes", ErrAuthentication, e.Mechanism, len(client))
	}
	server, e.login, err = e.exchange.step(ctx, client)
	if err == nil {
		// The credential may have been removed between two steps.
		if err = e.Session().Check(); err != nil {
			server = nil
		}
	}
	if errors.Is(err, ErrProviderUnavailable) {
		return nil, "", err
	}
	if err != nil {
		return server, "", fmt.Errorf("%w: %s: %w", ErrAuthentication, e.Mechanism, err)
	}
	if e.login.user == "" {
		return server, "", nil
	}
	return server, UserPrincipal(e.login.user), nil
}

// plainExchange is an authentication by PLAIN (RFC 4616).
type plainExchange struct{ authenticator *Authenticator }

func (e plainExchange) step(_ context.Context, client []byte) (server []byte, l login, err error) {
	parts := bytes.Split(client, []byte{0})
	if len(parts) != 3 || len(parts[1]) == 0 {
		return nil, login{}, errors.New("malformed message")
	}
	user := string(parts[1])
	if len(parts[0]) > 0 && string(parts[0]) != user {
		return nil, login{user: user}, errors.New("nobody may act for another user")
	}
	l, err = e.authenticator.checkPassword(user, string(parts[2]))
	return nil, l, err
}

// CheckPassword returns an error that wraps ErrAuthentication unless the password is the user's. It is slow the first time; then the
// password's keyed hash is remembered, until the user has another one.
func (a *Authenticator) CheckPassword(user, password string) error {
	_, err := a.checkPassword(user, password)
	return err
}

func (a *Authenticator) checkPassword(user, password string) (login, error) {
	mechanism := SHA256
	if rules := a.rules(); rules.Credential(SHA256, user) == nil && rules.Credential(SHA512, user) != nil {
		mechanism = SHA512
	}
	credential := a.credential(mechanism, user)
	key := string(keyed(SHA256, a.secret, fmt.Sprintf("%d %s %s", len(user), user, password)))
	a.mu.Lock()
	known := a.verified[key] == credential
	a.mu.Unlock()
	valid := login{user: user, mechanism: mechanism, credential: credential}
	if known {
		return valid, nil
	}
	a.hashing <- struct{}{} // those who guess passwords leave processors to the others
	matches := credential.verify(mechanism, password)
	<-a.hashing
	if !matches {
		return login{user: user}, fmt.Errorf("user %q: %w", user, ErrAuthentication)
	}
	a.remember(key, credential)
	return valid, nil
}

func (a *Authenticator) remember(key string, c *Credential) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.verified) >= maxVerified {
		clear(a.verified)
	}
	a.verified[key] = c
}
