package httpapi

import (
	"context"
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/patience"
)

// A read first runs without waiting for the tier, because it holds memory or a turn that local reads need.
// If it meets cold records, it gives those back, and starts again in a turn that only cold reads take.

// maxColdReads is well below the calls that a leader takes from this node at once.
const maxColdReads = 16

// A bodyReader returns the body of a response. Unless it is patient, it fails with apierr.ErrLoading
// rather than return a short page.
type bodyReader func(ctx context.Context, patient bool) ([]byte, error)

// respondWithEvents responds with a page of events, within the memory for responses.
func (s *Server) respondWithEvents(r *httpserver.Request, read bodyReader) error {
	held := int64(s.config.MaxResponseBytes)
	if err := s.awaitMemory(r, held); err != nil {
		return err
	}
	defer func() { s.responseMemory.Release(held) }()
	body, err := read(patience.None(r.Context), false)
	if errors.Is(err, apierr.ErrLoading) && !prefers(r, "wait=0") {
		s.responseMemory.Release(held)
		held = 0
		body, held, err = s.readCold(r, read)
	}
	if err != nil {
		return err
	}
	if !r.HTTP.IsHead() {
		quotaOf(r).add(len(body))
	}
	// Most responses are small, and a client may take long to receive one.
	needed := min(held, int64(len(body)))
	held -= needed
	r.HTTP.Response.Header.SetContentType(contentBatch)
	httpserver.SetBody(&r.HTTP.Response, body, func() { s.responseMemory.Release(needed) })
	return nil
}

// readCold returns a body and the memory that it has reserved for it.
func (s *Server) readCold(r *httpserver.Request, read bodyReader) (body []byte, held int64, err error) {
	defer quotaOf(r).pause()()
	ctx := patience.For(r.Context, s.config.RequestTimeout/2) // That leaves time to send a short page.
	select {
	case s.coldTurns <- struct{}{}:
		defer func() { <-s.coldTurns }()
	case <-r.Context.Done():
		return nil, 0, fmt.Errorf("too many reads are waiting: %w", apierr.ErrLoading)
	}
	if body, err = read(ctx, true); err != nil {
		return nil, 0, err
	}
	held = int64(min(len(body), s.config.MaxResponseBytes))
	if err := s.awaitMemory(r, held); err != nil {
		return nil, 0, err
	}
	return body, held, nil
}

func (s *Server) awaitMemory(r *httpserver.Request, bytes int64) error {
	defer quotaOf(r).pause()()
	if err := s.responseMemory.Acquire(r.Context, bytes, s.config.RequestTimeout); err != nil {
		return outOfMemory("no memory for a response")
	}
	return nil
}
