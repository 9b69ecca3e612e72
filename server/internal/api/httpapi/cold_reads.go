package httpapi

import (
	"context"
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/budget"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/patience"
)

// A read first runs without waiting for the tier, because it holds memory or a turn that local reads need.
// If it meets cold records, it gives those back, and starts again in a turn that only cold reads take.

// maxColdReads is well below the calls that a leader takes from this node at once.
const maxColdReads = 16

// maxSmallReads is how many reads may try at a time whether their pages are too small to need memory. Each may
// have to decompress a batch first.
const maxSmallReads = 4

// coldReads runs the reads of events, which may have to wait for the tier.
type coldReads struct {
	memory *responseMemory
	turns  chan struct{} // has an element for each read that may wait for the tier
	small  chan struct{} // has an element for each read that runs although the memory is taken
}

func newColdReads(memory *responseMemory) *coldReads {
	turns := min(maxColdReads, max(1, memory.total/memory.perResponse))
	return &coldReads{memory: memory, turns: make(chan struct{}, turns), small: make(chan struct{}, maxSmallReads)}
}

// pageBytes returns how large the page of a request may be. The rest of its memory is left for the encoding and
// for the last event.
func (c *coldReads) pageBytes(r *httpserver.Request) int {
	return quotaOf(r).readable(c.memory.perResponse / 3 * 2)
}

// A bodyReader is a builder of events. Unless it is patient, it fails with apierr.ErrLoading
// rather than return a short page.
type bodyReader func(ctx context.Context, room *budget.Reservation, patient bool) ([]byte, error)

// respond responds with a page of events, within the memory for responses.
func (c *coldReads) respond(r *httpserver.Request, read bodyReader) error {
	size, err := c.memory.respond(r, func(room *budget.Reservation) ([]byte, error) {
		// An ordinary page then needs only one attempt, and the number of reads at a time is bounded.
		if !room.Expect(c.memory.perResponse) {
			select {
			case c.small <- struct{}{}:
				defer func() { <-c.small }()
			case <-r.Context.Done():
				return nil, outOfMemory("no memory for a response")
			}
		}
		return read(patience.None(r.Context), room, false)
	})
	if errors.Is(err, apierr.ErrLoading) && !prefers(r, "wait=0") {
		size, err = c.respondCold(r, read)
	}
	if err != nil {
		return err
	}
	if !r.HTTP.IsHead() {
		quotaOf(r).add(size)
	}
	r.HTTP.Response.Header.SetContentType(contentBatch)
	return nil
}

// respondCold reserves only the memory of the events that have arrived.
func (c *coldReads) respondCold(r *httpserver.Request, read bodyReader) (size int, _ error) {
	defer quotaOf(r).pause()()
	ctx := patience.For(r.Context, c.memory.timeout/2) // That leaves time to send a short page.
	select {
	case c.turns <- struct{}{}:
		defer func() { <-c.turns }()
	case <-r.Context.Done():
		return 0, fmt.Errorf("too many reads are waiting: %w", apierr.ErrLoading)
	}
	return c.memory.respond(r, func(room *budget.Reservation) ([]byte, error) { return read(ctx, room, true) })
}
