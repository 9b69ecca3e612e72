package kafka

import (
	"fmt"

	"github.com/stela-db/stela/internal/budget"
)

// A response can be much larger than its request. Its handler reserves memory in Server.responseMemory before
// it builds each part.
const (
	// freeResponseBytes is the size up to which a response needs no reservation. Most are smaller.
	freeResponseBytes = 64 << 10
	// minResponseReservation is the smallest amount that is reserved at once.
	minResponseReservation = 1 << 20
	// structBytes estimates the size of kmsg's structure for one element of a response, without its strings.
	structBytes = 192
)

// reserveResponse reserves memory for another part of the response, given its encoded size. It returns false
// when there is none; the handler then returns nil, which closes the connection.
func (r *request) reserveResponse(bytes int) bool {
	// Once for the structures of kmsg, once for the encoded response.
	r.responseMemory.bytes += int64(2*bytes + structBytes)
	more := r.responseMemory.bytes - r.responseMemory.reserved
	if more <= 0 || r.responseMemory.bytes <= freeResponseBytes {
		return true
	}
	s := r.connection.server
	more = max(more, minResponseReservation)
	err := budget.ErrExhausted
	if r.responseMemory.reserved+more <= s.limits.TotalResponseBytes {
		err = s.responseMemory.Acquire(r.ctx, more, s.limits.Wait)
	}
	if err != nil {
		r.responseMemory.err = fmt.Errorf("response of %d bytes: %w", r.responseMemory.bytes, err)
		return false
	}
	r.responseMemory.reserved += more
	return true
}

// responseMemory is the memory of one response.
type responseMemory struct {
	bytes    int64
	reserved int64 // bytes of Server.responseMemory
	err      error // why memory could not be reserved
}

// firstTime returns a function that returns true for each key only the first time. Handlers use it to answer
// a repeated name once, because a name takes a few bytes in the request and may take thousands in the
// response.
func firstTime[K comparable]() func(K) bool {
	seen := map[K]struct{}{}
	return func(key K) bool {
		_, again := seen[key]
		seen[key] = struct{}{}
		return !again
	}
}
