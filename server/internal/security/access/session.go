package access

import (
	"bytes"
	"errors"
	"fmt"
)

// ErrRevoked is wrapped when the password or delegation token of a session is no longer valid.
var ErrRevoked = errors.New("the login was revoked")

// A Session is a completed login on a connection. It is immutable, so any goroutine may check it.
type Session struct {
	authenticator *Authenticator
	login         login
}

// Session returns the session that a completed exchange has established.
func (e *Exchange) Session() *Session { return &Session{e.authenticator, e.login} }

// ByToken reports whether the client logged in with a delegation token. The session may be nil.
func (s *Session) ByToken() bool { return s != nil && s.login.token != "" }

// Check returns an error that wraps ErrRevoked if the client could not log in again with the same
// password or delegation token. A nil session and the login of an OpenID provider always pass.
func (s *Session) Check() error {
	switch {
	case s == nil:
	case s.ByToken():
		if t := s.authenticator.rules().Token(s.login.token); t == nil || !s.authenticator.now().Before(t.Expires) {
			return fmt.Errorf("%w: delegation token %s has expired or was removed", ErrRevoked, s.login.token)
		}
	case s.login.credential != nil:
		// The contents are compared because a snapshot replaces every credential with a copy.
		current := s.authenticator.rules().Credential(s.login.mechanism, s.login.user)
		if current == nil || !bytes.Equal(current.StoredKey, s.login.credential.StoredKey) {
			return fmt.Errorf("%w: user %q was deleted or has a new password", ErrRevoked, s.login.user)
		}
	}
	return nil
}
