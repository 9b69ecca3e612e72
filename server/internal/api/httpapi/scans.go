package httpapi

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/lru"
	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/server/internal/api/browse"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/patience"
)

const (
	// One request examines about maxScanBytes, and stops after maxScanTime.
	maxScanBytes = 64 << 20
	maxScanTime  = 2 * time.Second
	// maxPageRecords bounds the records of a request or a response.
	maxPageRecords = 10_000
	// maxClip bounds the parameter clip.
	maxClip = 1 << 30

	// A cursor above maxCursorBytes might not fit into a request's headers. The node keeps the latest
	// keptCursors of those, and gives the client a name that starts with keptCursorKind.
	maxCursorBytes = 6 << 10
	keptCursors    = 2048
	keptCursorKind = "k."
)

// scans is what the reads and searches of records share.
type scans struct {
	turns     chan struct{} // They get at most half of the processors.
	coldTurns chan struct{} // for those that wait for the tier; see cold_reads.go
	scanned   *metrics.Counter
	cursors   *cursorStore
}

func newScans(registry *metrics.Registry) scans {
	return scans{
		turns:     make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2)),
		coldTurns: make(chan struct{}, max(2, runtime.GOMAXPROCS(0)/2)),
		scanned:   registry.Counter("stela_http_scanned_bytes_total", "Bytes of records that HTTP reads, searches and stories have examined."),
		cursors:   &cursorStore{kept: lru.New[string](keptCursors, func(*string) bool { return false })},
	}
}

// A scanResult is a response, and the bytes that were examined for it.
type scanResult struct {
	body    []byte
	scanned int
}

// A scanner makes a response. It may be called several times.
type scanner func(context.Context, browse.Limits) (scanResult, error)

// respondWithScan calls scan with the limits of a request, and responds with its result.
func (s *Server) respondWithScan(r *httpserver.Request, contentType string, limits browse.Limits, scan scanner) error {
	err := s.scanInTurn(patience.None(r.Context), r, s.scans.turns, limits, scan)
	if errors.Is(err, apierr.ErrLoading) {
		err = s.scanInTurn(r.Context, r, s.scans.coldTurns, limits, scan)
	}
	if err == nil {
		r.HTTP.Response.Header.SetContentType(contentType)
	}
	return err
}

func (s *Server) scanInTurn(ctx context.Context, r *httpserver.Request, turns chan struct{}, limits browse.Limits, scan scanner) error {
	use := quotaOf(r)
	resume := use.pause()
	// The turns bound the memory of running scans. Those that wait take none from the reads of streams.
	select {
	case turns <- struct{}{}:
		defer func() { <-turns }()
	case <-r.Context.Done():
		return outOfMemory("too many searches are running")
	}
	resume()
	// The other half of the response is left for the encoding.
	limits.Bytes, limits.ScanBytes = max(1, use.readable(s.config.MaxResponseBytes/2)), max(1, use.readable(maxScanBytes))
	limits.Deadline = time.Now().Add(maxScanTime)
	result, err := scan(ctx, limits)
	if err != nil {
		return err
	}
	s.scans.scanned.Add(int64(result.scanned))
	use.add(max(result.scanned, len(result.body)))
	use.pause()
	held := int64(min(len(result.body), s.config.MaxBytesInFlight)) // One record may be larger than any budget.
	if err := s.responseMemory.Acquire(r.Context, held, s.config.RequestTimeout); err != nil {
		return outOfMemory("no memory for a response")
	}
	httpserver.SetBody(&r.HTTP.Response, result.body, func() { s.responseMemory.Release(held) })
	return nil
}

// parsePageLimits parses the parameters limit and clip.
func parsePageLimits(query map[string]string) (browse.Limits, error) {
	records, err := parseNumber(query, "limit", defaultLimit, 1, maxPageRecords)
	if err != nil {
		return browse.Limits{}, err
	}
	clip, err := parseNumber(query, "clip", 0, 1, maxClip)
	return browse.Limits{Records: int(records), Clip: int(clip)}, err
}

// A cursorStore keeps the cursors of topics with very many partitions.
type cursorStore struct {
	mu   sync.Mutex // guards kept
	kept *lru.Cache[string, string]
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
