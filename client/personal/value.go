package personal

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"reflect"
	"regexp"
)

var (
	// ErrForgotten says that a value's key was erased, so the value is gone for good.
	ErrForgotten = errors.New("the person was forgotten")
	// ErrEncrypted says that a value was read without decrypting it first.
	ErrEncrypted = errors.New("the personal value is encrypted: decrypt it with Open first")
	// ErrPlaintext says that a value would have been stored without encryption.
	ErrPlaintext = errors.New("the personal value is not encrypted: its writer must encode it with Keys.Marshal")
)

const (
	forgottenJSON = `{"$forgotten":true}`
	redacted      = "(personal)"
)

// A Value is personal data of type T, which must be encodable as JSON. The zero Value holds
// nothing, and is null in JSON. Values are immutable and cannot be compared.
type Value[T any] struct{ content content }

// content is a Value without its type. A decrypted value keeps its envelope, so that storing it
// again neither changes its bytes nor puts it under a newer key.
type content struct {
	// plain returns the JSON of the plaintext. It is a function because code that prints values by
	// reflection cannot look into one.
	plain     func() ([]byte, error)
	envelope  *envelope
	forgotten bool
	revealed  bool // set only in the copy that Reveal encodes
}

// An envelope is the stored form of a value.
type envelope struct {
	Topic   string `json:"topic"` // the key topic; KeyTopics needs it to come first
	Person  string `json:"person"`
	Version int64  `json:"version"` // of the key's event in the person's stream
	Key     string `json:"key"`     // the id of that event
	Data    []byte `json:"data"`    // the nonce, then the ciphertext
}

type storedValue struct {
	Envelope  *envelope `json:"$personal,omitempty"`
	Forgotten bool      `json:"$forgotten,omitempty"`
}

// Of marks plaintext as personal.
func Of[T any](plain T) Value[T] {
	data, err := json.Marshal(plain)
	return Value[T]{content{plain: func() ([]byte, error) { return data, err }}}
}

// Forgotten returns a value as it reads after its person was forgotten, for tests to expect.
func Forgotten[T any]() Value[T] { return Value[T]{content{forgotten: true}} }

// Get returns the plaintext, or ErrForgotten or ErrEncrypted. The zero Value gives the zero T.
func (v Value[T]) Get() (plain T, err error) {
	data, err := v.content.plaintext()
	if err == nil && json.Unmarshal(data, &plain) != nil {
		err = mismatch[T]()
	}
	return plain, err
}

// mismatch replaces the errors of encoding/json, which may quote the plaintext.
func mismatch[T any]() error {
	return fmt.Errorf("a personal value does not fit the type %s", reflect.TypeFor[T]())
}

func (c *content) plaintext() ([]byte, error) {
	switch {
	case c.forgotten:
		return nil, ErrForgotten
	case c.plain != nil:
		return c.plain()
	case c.envelope != nil:
		return nil, ErrEncrypted
	}
	return []byte("null"), nil
}

// IsZero reports whether v holds nothing. An encrypted or forgotten value is not zero.
func (v Value[T]) IsZero() bool {
	return v.content.plain == nil && v.content.envelope == nil && !v.content.forgotten
}

// Format implements fmt.Formatter without showing the content.
func (v Value[T]) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, redacted) }

// LogValue implements slog.LogValuer without showing the content.
func (v Value[T]) LogValue() slog.Value { return slog.StringValue(redacted) }

// MarshalJSON returns the encrypted form, or ErrPlaintext if the value has none.
func (v Value[T]) MarshalJSON() ([]byte, error) {
	switch c := v.content; {
	case c.envelope != nil && !c.revealed:
		return json.Marshal(storedValue{Envelope: c.envelope})
	case c.forgotten:
		return []byte(forgottenJSON), nil
	case c.plain != nil && !c.revealed:
		return nil, ErrPlaintext
	default:
		return c.plaintext()
	}
}

// UnmarshalJSON reads the encrypted form, or plaintext that has only the fields of T.
func (v *Value[T]) UnmarshalJSON(data []byte) error {
	var stored storedValue
	if json.Unmarshal(data, &stored) == nil && (stored != storedValue{} || string(data) == "null") {
		v.content = content{envelope: stored.Envelope, forgotten: stored.Forgotten && stored.Envelope == nil}
		return nil
	}
	var plain T
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	if decoder.Decode(&plain) != nil {
		return mismatch[T]()
	}
	*v = Of(plain)
	return nil
}

func (v *Value[T]) untyped() *content       { return &v.content }
func (v *Value[T]) plainType() reflect.Type { return reflect.TypeFor[T]() }

// Reveal returns the JSON of v with its personal values in plaintext, for a response or an external
// call. A forgotten value is {"$forgotten":true}. The error wraps ErrEncrypted unless v was decrypted.
func Reveal(v any) ([]byte, error) {
	revealed, err := rewrite(v, "", func(c *content, _ string) error {
		c.revealed = true
		return nil
	})
	if err != nil {
		return nil, err
	}
	return json.Marshal(revealed)
}

// IsPlaintext reports whether none of the personal values in v is encrypted or forgotten.
func IsPlaintext(v any) bool {
	_, err := rewrite(v, "", func(c *content, _ string) error {
		if c.envelope != nil || c.forgotten {
			return ErrEncrypted
		}
		return nil
	})
	return err == nil
}

var envelopeStart = regexp.MustCompile(`\{"\$personal":\{"topic":"([\w.-]+)"`)

// KeyTopics returns the key topic of each encrypted value in JSON that Keys.Marshal has written.
func KeyTopics(data []byte) (topics []string) {
	for _, match := range envelopeStart.FindAllSubmatch(data, -1) {
		topics = append(topics, string(match[1]))
	}
	return topics
}
