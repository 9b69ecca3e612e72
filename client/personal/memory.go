package personal

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"slices"
	"sync"

	"github.com/stela-db/stela/client"
)

// NewTestKeys returns keys that exist only in memory. They encrypt equal values to equal bytes, so
// that runs of a test can be compared, and must not be used for real data.
func NewTestKeys() *Keys {
	var streams sync.Map
	k := newKeys(DefaultTopic, func(person string) keyStream {
		stream, _ := streams.LoadOrStore(person, &memoryStream{})
		return stream.(*memoryStream)
	})
	k.nonce = func(plain []byte) []byte {
		sum := sha256.Sum256(plain)
		return sum[:nonceBytes]
	}
	return k
}

// A memoryStream is a keyStream without a log.
type memoryStream struct {
	mu     sync.Mutex // guards events and next
	events []client.Event
	next   int64
}

func (m *memoryStream) All(context.Context) ([]client.Event, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.events), nil
}

func (m *memoryStream) Append(_ context.Context, expected client.Expected, events ...client.Event) (client.AppendResult, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if int64(expected) != m.next-1 {
		return client.AppendResult{}, &client.ConflictError{Expected: expected, Actual: m.next - 1}
	}
	m.events = append(m.events, events...)
	m.next += int64(len(events))
	return client.AppendResult{}, nil
}

func (m *memoryStream) Erase(context.Context, client.Expected, int64) (client.TruncateResult, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.next == 0 {
		return client.TruncateResult{}, client.ErrStreamNotFound
	}
	data, err := json.Marshal(client.Truncation{Before: m.next, Erase: true})
	m.events = []client.Event{{Type: client.TruncatedType, Source: client.TruncatedSource, Version: m.next, Data: data}}
	m.next++
	return client.TruncateResult{}, err
}

func (m *memoryStream) AwaitErasure(context.Context, func(client.Erasure)) error { return nil }
