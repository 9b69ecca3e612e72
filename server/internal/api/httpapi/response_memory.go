package httpapi

import (
	"bytes"
	"encoding/base64"
	"time"
	"unicode/utf8"

	"github.com/stela-db/stela/internal/budget"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/log/record"
)

// A response reserves memory before it copies a record out of the log, and again before it encodes it. If the memory is
// taken, the response drops what it has, waits for as much as it needs, and starts again. So a request that waits holds
// nothing, and the size of a compressed batch does not matter.

// freeResponseBytes is the size up to which a response takes nothing from responseMemory, so that large ones do not
// hold up ordinary requests. The kernel takes that much at once, even from a client that does not read.
const freeResponseBytes = 16 << 10

// responseMemory bounds the responses that are being built, and those that clients have not received yet.
type responseMemory struct {
	*budget.Budget
	total       int           // Config.MaxBytesInFlight
	perResponse int           // Config.MaxResponseBytes
	timeout     time.Duration // of a wait for memory
}

func newResponseMemory(config *Config) *responseMemory {
	return &responseMemory{budget.New(int64(config.MaxBytesInFlight)), config.MaxBytesInFlight, config.MaxResponseBytes, config.RequestTimeout}
}

// A builder returns the body of a response, and grows room as it goes. It is called again if room was short.
type builder func(room *budget.Reservation) ([]byte, error)

// respond sets the body of a response, whose memory stays reserved until it is sent. It returns the body's size.
func (m *responseMemory) respond(r *httpserver.Request, build builder) (size int, _ error) {
	room := m.NewReservation(freeResponseBytes)
	defer room.Release()
	for {
		body, err := build(room)
		if err == nil {
			err = room.Grow(len(body))
		}
		if err == nil {
			httpserver.SetBody(&r.HTTP.Response, body, room.Keep(len(body)))
			return len(body), nil
		}
		if !room.IsShort() {
			return 0, err
		}
		r.HTTP.Response.Header.Del("Link") // The next attempt may end elsewhere.
		resume := quotaOf(r).pause()
		if room.Await(r.Context, m.timeout) != nil {
			return 0, outOfMemory("no memory for a response")
		}
		resume()
	}
}

// bound is respond for a handler that may be repeated, and whose size shows only in its result, such as a list of topics.
func (m *responseMemory) bound(handler httpserver.Handler) httpserver.Handler {
	return func(r *httpserver.Request) error {
		response := &r.HTTP.Response
		err := handler(r)
		if err != nil || response.IsBodyStream() || len(response.Body()) <= freeResponseBytes {
			return err
		}
		_, err = m.respond(r, func(room *budget.Reservation) ([]byte, error) {
			if len(response.Body()) == 0 {
				if err := handler(r); err != nil {
					return nil, err
				}
			}
			defer response.ReleaseBody(0)
			body := response.Body()
			if err := room.Grow(len(body)); err != nil {
				return nil, err
			}
			return bytes.Clone(body), nil // The original belongs to the response.
		})
		return err
	}
}

// reserveJSON grows room for used bytes and the JSON of one more record.
func reserveJSON(room *budget.Reservation, used int, key, value []byte, headers []record.Header) error {
	const fixedBytes, headerBytes, longestEscape = 512, 32, len(`\u0000`)
	total := func(sizeOf func([]byte) int) int {
		size := used + fixedBytes + sizeOf(key) + sizeOf(value)
		for _, h := range headers {
			size += headerBytes + sizeOf(h.Key) + sizeOf(h.Value)
		}
		return size
	}
	// Most records fit even if all their bytes need escapes, which saves a pass over them.
	if room.Covers(total(func(b []byte) int { return longestEscape * len(b) })) {
		return nil
	}
	return room.Grow(total(jsonBytes))
}

// jsonBytes returns the size of bytes in the largest form that a response may choose for them.
func jsonBytes(b []byte) int {
	size := base64.StdEncoding.EncodedLen(len(b))
	if utf8.Valid(b) {
		size = max(size, httpserver.StringBytes(b))
	}
	return size
}
