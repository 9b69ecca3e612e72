package personal

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/stela-db/stela/client"
)

const (
	keyType  = "stela.personal.key"
	keyBytes = 32
)

// A keyStream is a person's stream in the key topic.
type keyStream interface {
	All(ctx context.Context) ([]client.Event, error)
	Append(ctx context.Context, expected client.Expected, events ...client.Event) (client.AppendResult, error)
	Erase(ctx context.Context, expected client.Expected, before int64) (client.TruncateResult, error)
	AwaitErasure(ctx context.Context, progress func(client.Erasure)) error
}

// keyData is the data of a key's event.
type keyData struct {
	Key []byte `json:"key"`
}

type key struct {
	id      string
	version int64
	aead    cipher.AEAD
}

func parseKey(e *client.Event) (*key, error) {
	var data keyData
	if json.Unmarshal(e.Data, &data) != nil || len(data.Key) != keyBytes {
		return nil, fmt.Errorf("%w: event %q of the key topic holds no key", ErrUnavailable, e.ID)
	}
	block, err := aes.NewCipher(data.Key)
	if err != nil {
		return nil, err
	}
	aead, err := cipher.NewGCM(block)
	return &key{id: e.ID, version: e.Version, aead: aead}, err
}

// A keyring is what one read has learned about a person's stream.
type keyring struct {
	key     *key      // nil if the person has none
	start   int64     // the keys below this version were forgotten
	version int64     // the newest version, or -1
	foreign bool      // the stream has events other than keys and markers
	erased  bool      // a marker has erased all events below the first readable one
	asked   time.Time // taken before the read, so that a slow response does not extend CacheAge
	forgets int       // Keys.forgets before the read
}

// read reads a person's stream and caches the result.
func (k *Keys) read(ctx context.Context, person string) (keyring, error) {
	k.mu.Lock()
	forgets := k.forgets
	k.mu.Unlock()
	ring := keyring{version: -1, asked: k.now(), forgets: forgets}
	events, err := k.stream(person).All(ctx)
	if err != nil && !errors.Is(err, client.ErrStreamNotFound) {
		return ring, classify(err)
	}
	for i := range events {
		e := &events[i]
		ring.version = e.Version
		if marker, ok := e.Truncation(); ok {
			// A missing key without a marker was lost, and a marker alone removes nothing.
			ring.start = max(ring.start, min(marker.Before, events[0].Version))
			ring.erased = ring.erased || marker.Erase && marker.Before >= events[0].Version
		} else if e.Type != keyType {
			ring.foreign = true
		} else if ring.key == nil {
			if ring.key, err = parseKey(e); err != nil {
				return ring, err
			}
		}
	}
	k.remember(person, ring)
	return ring, nil
}

func (k *Keys) remember(person string, ring keyring) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if ring.forgets == k.forgets {
		k.cache.Remove(person)
		k.cache.Add(person, ring)
	}
}

func (k *Keys) evict(person string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.forgets++
	k.cache.Remove(person)
}

// currentKey returns the key to encrypt with. It uses the cache only during Watch: the new data of a
// person who has just returned would be lost if it were encrypted with the erased key.
func (k *Keys) currentKey(ctx context.Context, person string) (*key, error) {
	if cached := k.watchedKey(person); cached != nil {
		return cached, nil
	}
	for {
		ring, err := k.read(ctx, person)
		if err != nil || ring.key != nil {
			return ring.key, err
		}
		if ring.foreign {
			return nil, fmt.Errorf("%w: %w", ErrUnavailable, k.notKeys(person))
		}
		e := client.Event{ID: hex.EncodeToString(random(8)), Type: keyType, Source: "/personal", Version: ring.version + 1}
		if e.Data, err = json.Marshal(keyData{random(keyBytes)}); err != nil {
			return nil, err
		}
		// The expected version lets one of several writers create the key. The others then read it.
		if _, err = k.stream(person).Append(ctx, client.Expected(ring.version), e); err == nil {
			if ring.key, err = parseKey(&e); err == nil {
				ring.version = e.Version
				k.remember(person, ring)
			}
			return ring.key, err
		}
		if _, conflict := errors.AsType[*client.ConflictError](err); !conflict {
			return nil, classify(err)
		}
	}
}

// keyOf returns the key that a value was encrypted with.
func (k *Keys) keyOf(ctx context.Context, e *envelope) (*key, error) {
	if e.Topic != k.topic {
		return nil, fmt.Errorf("%w: a value of %q has its key in topic %.249q, not in %s; use the writer's key topic", ErrUnavailable, e.Person, e.Topic, k.topic)
	}
	k.mu.Lock()
	ring := k.cache.Get(e.Person)
	k.mu.Unlock()
	if ring == nil || ring.version < e.Version || k.now().Sub(ring.asked) >= CacheAge {
		fresh, err := k.read(ctx, e.Person)
		if err != nil {
			return nil, err
		}
		ring = &fresh
	}
	switch {
	case ring.key != nil && ring.key.id == e.Key:
		return ring.key, nil
	case e.Version < ring.start:
		return nil, ErrForgotten
	}
	return nil, fmt.Errorf("%w: topic %s does not have the key %.32q of %q; use the writer's key topic, or restore it", ErrUnavailable, k.topic, e.Key, e.Person)
}

func (k *Keys) notKeys(person string) error {
	return fmt.Errorf("%s stream %q is not a stream of keys; check the key topic", k.topic, person)
}

func isDenied(err error) bool {
	rejection, ok := errors.AsType[*client.StatusError](err)
	return ok && (rejection.Status == http.StatusUnauthorized || rejection.Status == http.StatusForbidden)
}

func classify(err error) error {
	if isDenied(err) {
		return fmt.Errorf("%w: %w", ErrNotPermitted, err)
	}
	return fmt.Errorf("%w: %w", ErrUnavailable, err)
}
