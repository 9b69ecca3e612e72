package httpapi

import (
	"context"
	"errors"
	"runtime"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/budget"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/server/internal/api/browse"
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
)

// scans runs the reads and searches of records in turns, and decodes their results.
type scans struct {
	turns     chan struct{} // They get at most half of the processors.
	coldTurns chan struct{} // for those that wait for the tier; see cold_reads.go
	scanned   *metrics.Counter
	schemas   *schemas.Registry // may be nil
	guard     *guard
	memory    *responseMemory
}

func newScans(config *Config, g *guard, memory *responseMemory) *scans {
	return &scans{
		turns:     make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2)),
		coldTurns: make(chan struct{}, max(2, runtime.GOMAXPROCS(0)/2)),
		scanned:   config.Metrics.Counter("stela_http_scanned_bytes_total", "Bytes of records that HTTP reads, searches and stories have examined."),
		schemas:   config.Schemas, guard: g, memory: memory,
	}
}

// A scanResult is a response, and the bytes that were examined for it.
type scanResult struct {
	body    []byte
	scanned int
}

// A scanner makes a response, like a builder. It may be called several times.
type scanner func(context.Context, *budget.Reservation, browse.Limits) (scanResult, error)

// respond calls scan with the limits of a request, and responds with its result.
func (s *scans) respond(r *httpserver.Request, contentType string, limits browse.Limits, scan scanner) error {
	_, err := s.memory.respond(r, func(room *budget.Reservation) ([]byte, error) {
		inRoom := func(ctx context.Context, limits browse.Limits) (scanResult, error) { return scan(ctx, room, limits) }
		body, err := s.scanInTurn(patience.None(r.Context), r, s.turns, limits, inRoom)
		if errors.Is(err, apierr.ErrLoading) {
			return s.scanInTurn(r.Context, r, s.coldTurns, limits, inRoom)
		}
		return body, err
	})
	if err == nil {
		r.HTTP.Response.Header.SetContentType(contentType)
	}
	return err
}

func (s *scans) scanInTurn(
	ctx context.Context, r *httpserver.Request, turns chan struct{}, limits browse.Limits,
	scan func(context.Context, browse.Limits) (scanResult, error),
) ([]byte, error) {
	use := quotaOf(r)
	resume := use.pause()
	// The turns bound the memory of the records that running scans have copied.
	select {
	case turns <- struct{}{}:
		defer func() { <-turns }()
	case <-r.Context.Done():
		return nil, outOfMemory("too many searches are running")
	}
	resume()
	// The other half of the response is left for the encoding.
	limits.Bytes, limits.ScanBytes = max(1, use.readable(s.memory.perResponse/2)), max(1, use.readable(maxScanBytes))
	limits.Deadline = time.Now().Add(maxScanTime)
	result, err := scan(ctx, limits)
	if err != nil {
		return nil, err
	}
	s.scanned.Add(int64(result.scanned))
	use.add(max(result.scanned, len(result.body)))
	return result.body, nil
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
