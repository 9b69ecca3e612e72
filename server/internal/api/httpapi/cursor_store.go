package httpapi

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strings"
	"sync"

	"github.com/stela-db/stela/internal/lru"
	"github.com/stela-db/stela/server/internal/events/subscription"
)

// A cursor above maxCursorBytes might not fit into a request's headers. The node keeps the latest
// keptCursors of those, and gives the client a name that starts with keptCursorKind.
const (
	maxCursorBytes = 6 << 10
	keptCursors    = 2048
	keptCursorKind = "k."
)

// A cursorStore keeps the cursors of topics with very many partitions.
type cursorStore struct {
	mu   sync.Mutex // guards kept
	kept *lru.Cache[string, string]
}

func newCursorStore() *cursorStore {
	return &cursorStore{kept: lru.New[string](keptCursors, func(*string) bool { return false })}
}

// shorten returns a cursor that fits into a request.
func (c *cursorStore) shorten(cursor string) string {
	if len(cursor) <= maxCursorBytes {
		return cursor
	}
	sum := sha256.Sum256([]byte(cursor))
	name := keptCursorKind + base64.RawURLEncoding.EncodeToString(sum[:])
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.kept.Get(name) == nil {
		c.kept.Add(name, cursor)
	}
	return name
}

// expand is the inverse of shorten, and removes the prefix that says what kind of cursor it is.
func (c *cursorStore) expand(cursor, kind string) (string, error) {
	if strings.HasPrefix(cursor, keptCursorKind) {
		c.mu.Lock()
		defer c.mu.Unlock()
		kept := c.kept.Get(cursor)
		if kept == nil {
			return "", fmt.Errorf("%w: it has expired, or another node made it; start again without it", subscription.ErrInvalidCursor)
		}
		cursor = *kept
	}
	rest, ok := strings.CutPrefix(cursor, kind)
	if !ok {
		return "", fmt.Errorf("%w: pass the member next of the previous page", subscription.ErrInvalidCursor)
	}
	return rest, nil
}
