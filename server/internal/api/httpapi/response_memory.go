package httpapi

import (
	"time"

	"github.com/stela-db/stela/internal/budget"
	"github.com/stela-db/stela/internal/httpserver"
)

// responseMemory bounds the responses that clients have not received yet.
type responseMemory struct {
	*budget.Budget
	total       int           // Config.MaxBytesInFlight
	perResponse int           // Config.MaxResponseBytes
	timeout     time.Duration // of a wait for memory
}

func newResponseMemory(config *Config) *responseMemory {
	return &responseMemory{budget.New(int64(config.MaxBytesInFlight)), config.MaxBytesInFlight, config.MaxResponseBytes, config.RequestTimeout}
}

// reserve waits for memory, which the caller must release.
func (m *responseMemory) reserve(r *httpserver.Request, bytes int64) error {
	if err := m.Acquire(r.Context, bytes, m.timeout); err != nil {
		return outOfMemory("no memory for a response")
	}
	return nil
}

// await is reserve for a request whose time counts towards a quota. The wait does not count.
func (m *responseMemory) await(r *httpserver.Request, bytes int64) error {
	defer quotaOf(r).pause()()
	return m.reserve(r, bytes)
}

// send sets the body of a response, and releases the bytes that are reserved for it once it is sent.
func (m *responseMemory) send(r *httpserver.Request, body []byte, reserved int64) {
	httpserver.SetBody(&r.HTTP.Response, body, func() { m.Release(reserved) })
}
