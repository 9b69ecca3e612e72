package personal

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/lru"
)

const (
	// DefaultTopic is the usual key topic. Programs that exchange personal values share one topic.
	DefaultTopic = "personal-keys"
	// CacheAge is how long a key that was read is used for decryption. That long after Forget, or
	// after a permission is revoked, no instance starts to decrypt with the key any more.
	CacheAge = 5 * time.Second

	maxCachedPersons = 10_000
	maxPersonBytes   = 256
	nonceBytes       = 12
)

var (
	// ErrUnavailable says that a key cannot be had although it was not erased: the log does not
	// respond, or the key topic is not the one that the value was encrypted with.
	ErrUnavailable = errors.New("the key is unavailable")
	// ErrNotPermitted says that the client's login or the key topic's ACL does not allow a request.
	ErrNotPermitted = errors.New("access to the key is not permitted")
	// ErrDamaged says that a value was changed after it was encrypted.
	ErrDamaged = errors.New("the personal value is damaged")
	// ErrNoPerson says that a person's id is missing or invalid.
	ErrNoPerson = errors.New("personal data needs the id of its person, in 1 to 256 bytes of UTF-8 without control characters")
	// ErrUnknownPerson says that a person never had a key, so there is nothing to forget.
	ErrUnknownPerson = errors.New("the person never had a key")
)

// Keys encrypts and decrypts with the keys in one topic. It is safe for concurrent use. While the
// log does not respond, its methods retry until their context ends.
type Keys struct {
	topic  string
	stream func(person string) keyStream
	nonce  func(plain []byte) []byte
	now    func() time.Time

	mu      sync.Mutex // guards the fields below
	cache   *lru.Cache[string, keyring]
	forgets int // counts evictions, so that a read that overlaps with one is not cached
	// Watch has evicted every key that was erased between these times.
	watchedSince, watchedUntil time.Time
}

// NewKeys returns the keys in a topic. It sends no request; see Topic.
func NewKeys(log *client.Client, topic string) *Keys {
	return newKeys(topic, func(person string) keyStream { return log.Stream(topic, person) })
}

func newKeys(topic string, stream func(person string) keyStream) *Keys {
	return &Keys{
		topic: topic, stream: stream, now: time.Now, nonce: func([]byte) []byte { return random(nonceBytes) },
		cache: lru.New[string](maxCachedPersons, func(*keyring) bool { return false }),
	}
}

func random(size int) []byte {
	b := make([]byte, size)
	rand.Read(b)
	return b
}

// Topic describes the key topic for Client.CreateTopics: an event store without retention.
func (k *Keys) Topic() client.Topic {
	return client.EventStoreTopic(k.topic, 6)
}

func isPerson(id string) bool {
	return id != "" && len(id) <= maxPersonBytes && utf8.ValidString(id) && !strings.ContainsFunc(id, unicode.IsControl)
}

// Marshal returns the JSON of v with its personal values encrypted. stream is the person of fields
// with the tag personal:"stream". A value that was encrypted before keeps its person and its bytes.
// A person without a key gets one, and so does a person who returns after being forgotten.
func (k *Keys) Marshal(ctx context.Context, stream string, v any) ([]byte, error) {
	current := map[string]*key{}
	encrypted, err := rewrite(v, stream, func(c *content, person string) error {
		if c.envelope != nil || c.plain == nil {
			return nil
		}
		if !isPerson(person) {
			return fmt.Errorf("encrypt %T: %w; the field's tag personal says where the id is", v, ErrNoPerson)
		}
		plain, err := c.plain()
		if err == nil && current[person] == nil {
			current[person], err = k.currentKey(ctx, person)
		}
		if err != nil {
			return err
		}
		key, nonce := current[person], k.nonce(plain)
		c.envelope = &envelope{Topic: k.topic, Person: person, Version: key.version, Key: key.id, Data: key.aead.Seal(nonce, nonce, plain, []byte(person))}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return json.Marshal(encrypted)
}

// Unmarshal is json.Unmarshal followed by Open.
func (k *Keys) Unmarshal(ctx context.Context, data []byte, pointer any) error {
	if err := json.Unmarshal(data, pointer); err != nil {
		return err
	}
	return k.Open(ctx, pointer)
}

// Open decrypts the personal values in what pointer points to, or changes nothing if it fails. A
// forgotten person is not an error here: Get returns ErrForgotten for that person's values.
func (k *Keys) Open(ctx context.Context, pointer any) error {
	target := reflect.ValueOf(pointer)
	if target.Kind() != reflect.Pointer || target.IsNil() {
		return fmt.Errorf("decrypt %T: pass a pointer to the value", pointer)
	}
	opened, err := rewrite(target.Elem().Interface(), "", func(c *content, _ string) error {
		if c.envelope == nil {
			return nil
		}
		plain, err := k.decrypt(ctx, c.envelope)
		c.plain = func() ([]byte, error) { return plain, nil }
		if c.forgotten = errors.Is(err, ErrForgotten); c.forgotten {
			return nil
		}
		return err
	})
	if err == nil && opened != nil {
		target.Elem().Set(reflect.ValueOf(opened))
	}
	return err
}

func (k *Keys) decrypt(ctx context.Context, e *envelope) ([]byte, error) {
	if !isPerson(e.Person) || e.Version < 0 || len(e.Data) < nonceBytes {
		return nil, ErrDamaged
	}
	key, err := k.keyOf(ctx, e)
	if err != nil {
		return nil, err
	}
	plain, err := key.aead.Open(nil, e.Data[:nonceBytes], e.Data[nonceBytes:], []byte(e.Person))
	if err != nil {
		return nil, fmt.Errorf("decrypt a value of %q: %w", e.Person, ErrDamaged)
	}
	return plain, nil
}

// Forget erases a person's key and waits until it has left every node's disk; for progress see
// Stream.AwaitErasure. This Keys stops decrypting the person's values at once, and all others within
// CacheAge. If ctx ends during the wait, the erasure goes on, and AwaitForgotten resumes the wait.
// Another Forget would also erase a key that the person has received since.
func (k *Keys) Forget(ctx context.Context, person string, progress func(client.Erasure)) error {
	if !isPerson(person) {
		return ErrNoPerson
	}
	ring, err := k.read(ctx, person)
	if err != nil {
		return err
	}
	// A stream that was only truncated may hide events of any type.
	if ring.foreign || ring.version >= 0 && ring.key == nil && !ring.erased {
		return fmt.Errorf("%w, or use 'stela stream erase'", k.notKeys(person))
	}
	stream := k.stream(person)
	_, err = stream.Erase(ctx, client.ExpectAny, client.End)
	k.evict(person) // The key may be gone even after an error.
	if err == nil {
		err = stream.AwaitErasure(ctx, progress)
	}
	switch {
	case errors.Is(err, client.ErrStreamNotFound):
		return fmt.Errorf("forget %q: %w in topic %s; check the id and the topic", person, ErrUnknownPerson, k.topic)
	case isDenied(err):
		return classify(err)
	}
	return err
}

// AwaitForgotten waits for the erasure of an earlier Forget, and erases nothing. It returns an error
// if the person then has a key, because some of their data is readable.
func (k *Keys) AwaitForgotten(ctx context.Context, person string, progress func(client.Erasure)) error {
	if !isPerson(person) {
		return ErrNoPerson
	}
	if err := k.stream(person).AwaitErasure(ctx, progress); isDenied(err) {
		return classify(err)
	} else if err != nil {
		return err
	}
	ring, err := k.read(ctx, person)
	switch {
	case ring.foreign:
		return k.notKeys(person)
	case ring.key != nil:
		return fmt.Errorf("the earlier erasure is done, but %q has a newer key; forget the person again to erase the newer data too", person)
	}
	return err
}
