package access

import (
	"context"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"errors"
	"fmt"
	"hash"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/xdg-go/scram"
)

// Mechanism is a SCRAM mechanism, with Kafka's numbers.
type Mechanism int8

// The SCRAM mechanisms.
const (
	SHA256 Mechanism = 1
	SHA512 Mechanism = 2
)

// Bounds of the iterations of a password's hash, as in Kafka.
const (
	MinIterations     = 4096
	MaxIterations     = 16384
	DefaultIterations = 4096
)

func (m Mechanism) String() string {
	switch m {
	case SHA256:
		return "SCRAM-SHA-256"
	case SHA512:
		return "SCRAM-SHA-512"
	default:
		return "unknown"
	}
}

// ParseMechanism is the inverse of String.
func ParseMechanism(name string) (Mechanism, error) {
	for _, m := range []Mechanism{SHA256, SHA512} {
		if strings.EqualFold(m.String(), name) {
			return m, nil
		}
	}
	return 0, fmt.Errorf("unknown mechanism %q: use %s or %s", name, SHA256, SHA512)
}

func (m Mechanism) hash() func() hash.Hash {
	if m == SHA512 {
		return sha512.New
	}
	return sha256.New
}

func (m Mechanism) generator() scram.HashGeneratorFcn {
	if m == SHA512 {
		return scram.SHA512
	}
	return scram.SHA256
}

type credentialKey struct {
	mechanism Mechanism
	user      string
}

// CheckUserName returns an error that wraps ErrInvalid for a name that no user may have.
func CheckUserName(name string) error {
	if name == "" || len(name) > maxNameBytes || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) || UserPrincipal(name) == Anonymous {
		return fmt.Errorf("user name %q: use 1 to %d bytes of text, and not %s: %w", name, maxNameBytes, Anonymous.Name(), ErrInvalid)
	}
	return nil
}

// A Credential proves that a user knows a password, and does not contain it.
type Credential struct {
	Iterations                 int
	Salt, StoredKey, ServerKey []byte
}

// NewCredential hashes a password.
func NewCredential(m Mechanism, password string, iterations int) (*Credential, error) {
	salt := make([]byte, defaultSaltBytes)
	if _, err := rand.Read(salt); err != nil {
		return nil, err
	}
	return hashPassword(m, password, salt, iterations)
}

func hashPassword(m Mechanism, password string, salt []byte, iterations int) (*Credential, error) {
	salted, err := pbkdf2.Key(m.hash(), password, salt, iterations, m.hash()().Size())
	if err != nil {
		return nil, fmt.Errorf("hash a password: %w", err)
	}
	return CredentialOf(m, salted, salt, iterations)
}

// CredentialOf makes a credential of a salted password, which is how Kafka's clients send a new one.
func CredentialOf(m Mechanism, salted, salt []byte, iterations int) (*Credential, error) {
	if iterations < MinIterations || iterations > MaxIterations {
		return nil, fmt.Errorf("%d iterations: use %d to %d: %w", iterations, MinIterations, MaxIterations, ErrInvalid)
	}
	if len(salted) != m.hash()().Size() || len(salt) == 0 || len(salt) > maxNameBytes {
		return nil, fmt.Errorf("salted password of %d bytes with a salt of %d: %w", len(salted), len(salt), ErrInvalid)
	}
	return &Credential{
		Iterations: iterations, Salt: salt,
		StoredKey: sum(m, keyed(m, salted, "Client Key")), ServerKey: keyed(m, salted, "Server Key"),
	}, nil
}

func keyed(m Mechanism, key []byte, text string) []byte {
	h := hmac.New(m.hash(), key)
	h.Write([]byte(text))
	return h.Sum(nil)
}

func sum(m Mechanism, b []byte) []byte {
	h := m.hash()()
	h.Write(b)
	return h.Sum(nil)
}

// verify reports whether a password is the credential's.
func (c *Credential) verify(m Mechanism, password string) bool {
	salted, err := pbkdf2.Key(m.hash(), password, c.Salt, c.Iterations, m.hash()().Size())
	return err == nil && hmac.Equal(sum(m, keyed(m, salted, "Client Key")), c.StoredKey)
}

// scramExchange is an authentication by SCRAM (RFC 5802).
type scramExchange struct {
	conversation *scram.ServerConversation
	started      bool
	byToken      bool  // the user is the id of a delegation token
	login        login // what a valid proof establishes; without a user if the token is unknown
}

func (a *Authenticator) newSCRAM(m Mechanism) (*scramExchange, error) {
	e := &scramExchange{}
	server, err := m.generator().NewServer(func(user string) (scram.StoredCredentials, error) {
		var c *Credential
		if e.byToken {
			var t *Token
			if c, t = a.tokenCredential(m, user); t != nil {
				e.login = login{user: a.tokenUser(t.Owner.Name()), expires: time.Now().Add(t.Expires.Sub(a.now())), token: t.ID}
			}
		} else {
			c = a.credential(m, user)
			e.login = login{user: user, mechanism: m, credential: c}
		}
		return scram.StoredCredentials{
			Salt: string(c.Salt), Iters: c.Iterations, StoredKey: c.StoredKey, ServerKey: c.ServerKey,
		}, nil
	})
	if err != nil {
		return nil, err
	}
	e.conversation = server.NewConversation()
	return e, nil
}

// step implements exchange.
func (e *scramExchange) step(_ context.Context, client []byte) (server []byte, l login, err error) {
	if !e.started {
		e.started, e.byToken = true, asksForToken(string(client))
	}
	response, err := e.conversation.Step(string(client))
	switch {
	case err != nil:
		return nil, login{}, err
	case !e.conversation.Done():
		return []byte(response), login{}, nil
	case !e.conversation.Valid():
		return nil, login{}, errors.New("the proof is wrong")
	case e.login.user == "":
		return nil, login{}, errors.New("there is no such token")
	case e.conversation.AuthzID() != "" && e.conversation.AuthzID() != e.conversation.Username():
		return nil, login{}, errors.New("nobody may act for another user")
	}
	return []byte(response), e.login, nil
}

// asksForToken reports whether a client's first message has the extension tokenauth=true, after the nonce.
func asksForToken(message string) bool {
	_, extensions, _ := strings.Cut(message, ",r=")
	for extension := range strings.SplitSeq(extensions, ",") {
		if name, value, _ := strings.Cut(extension, "="); name == "tokenauth" {
			return strings.EqualFold(value, "true")
		}
	}
	return false
}
