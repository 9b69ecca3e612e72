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

// coldReads runs the reads of events, which may have to wait for the tier.
type coldReads struct {
	memory *responseMemory
	turns  chan struct{} // has an element for each read that may wait for the tier
}

func newColdReads(memory *responseMemory) *coldReads {
	return &coldReads{memory: memory, turns: make(chan struct{}, min(maxColdReads, max(1, memory.total/memory.perResponse)))}
}

// pageBytes returns how large the page of a request may be.
func (c *coldReads) pageBytes(r *httpserver.Request) int {
	return quotaOf(r).readable(c.memory.perResponse)
}

// A bodyReader returns the body of a response. Unless it is patient, it fails with apierr.ErrLoading
// rather than return a short page.
type bodyReader func(ctx context.Context, patient bool) ([]byte, error)

// respond responds with a page of events, within the memory for responses.
func (c *coldReads) respond(r *httpserver.Request, read bodyReader) error {
	held := int64(c.memory.perResponse)
	if err := c.memory.await(r, held); err != nil {
		return err
	}
	defer func() { c.memory.Release(held) }()
	body, err := read(patience.None(r.Context), false)
	if errors.Is(err, apierr.ErrLoading) && !prefers(r, "wait=0") {
		c.memory.Release(held)
		held = 0
		body, held, err = c.readCold(r, read)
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
	c.memory.send(r, body, needed)
	return nil
}

// readCold returns a body and the memory that it has reserved for it.
func (c *coldReads) readCold(r *httpserver.Request, read bodyReader) (body []byte, held int64, err error) {
	defer quotaOf(r).pause()()
	ctx := patience.For(r.Context, c.memory.timeout/2) // That leaves time to send a short page.
	select {
	case c.turns <- struct{}{}:
		defer func() { <-c.turns }()
	case <-r.Context.Done():
		return nil, 0, fmt.Errorf("too many reads are waiting: %w", apierr.ErrLoading)
	}
	if body, err = read(ctx, true); err != nil {
		return nil, 0, err
	}
	held = int64(min(len(body), c.memory.perResponse))
	if err := c.memory.await(r, held); err != nil {
		return nil, 0, err
	}
	return body, held, nil
}
