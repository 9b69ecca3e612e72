package kafka

import (
	"context"
	"errors"
	"time"

	"github.com/stela-db/stela/internal/budget"
)

// A large response stays in memory until the client has taken it. A client that takes less than writeStep in slowWrite may do so
// as long as there is enough memory for all. When a fetch waits for some, the slowest client is disconnected, and asks again.

const slowWrite = 5 * time.Second

// await waits for the memory that a fetch is missing, and takes it from slow clients.
func (m *fetchMemory) await(ctx context.Context, s *Server) error {
	for end := time.Now().Add(s.limits.Wait); ; {
		s.closeSlowest()
		left := time.Until(end)
		err := m.awaitMissing(ctx, min(left, slowWrite))
		if !errors.Is(err, budget.ErrExhausted) || left <= slowWrite {
			return err
		}
	}
}

// uptime converts a moment to nanoseconds on the monotonic clock, counted from 1 at the server's
// start. With the wall clock, a step forward would make a healthy client look slow.
func (s *Server) uptime(at time.Time) int64 { return int64(at.Sub(s.created)) + 1 }

// closeSlowest closes the connection that has waited longest for its client to take a part of a response, if that is slow and the
// response holds memory that others wait for.
func (s *Server) closeSlowest() {
	s.mu.Lock()
	var slowest *connection
	since := s.uptime(time.Now().Add(-slowWrite))
	for c := range s.open {
		if started := c.writing.Load(); started != 0 && started <= since && c.holdsMemory.Load() {
			slowest, since = c, started
		}
	}
	s.mu.Unlock()
	if slowest == nil {
		return
	}
	s.clientLog.warn("kafka: the slowest client was disconnected, since others wait for the memory of its response: let it fetch less at once (fetch.max.bytes)",
		"remote", slowest.conn.RemoteAddr())
	slowest.close()
}
