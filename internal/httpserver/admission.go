package httpserver

import (
	"container/list"
	"errors"
	"net/http"
	"time"
)

// Only its request tells whether a new connection is a probe, so the server accepts a few connections more than it
// has places. A connection is a newcomer until its first request has arrived. It then takes a free place, or that of
// the connection that has been idle longest. If all are busy, the server answers a probe and rejects anything else,
// and closes the connection in both cases.

const (
	// A server keeps room for newcomers beside its places: a thirty-second of them, and at least minNewcomers.
	newcomerShare, minNewcomers = 32, 8
	// newcomerTime is how long a newcomer is safe from newer ones. It covers a TLS handshake and a request.
	newcomerTime = 250 * time.Millisecond
	// silentTime is how long a newcomer counts for more than an idle connection, so that a distant client gets in.
	silentTime = 5 * time.Second
)

var errTooManyConnections = errors.New("too many connections")

// places returns how many connections may have a place now, and how many newcomers may be open beside them. The
// caller holds mu.
func (c *connections) places() (places, newcomers int) {
	places = c.config.MaxConnections
	newcomers = max(minNewcomers, places/newcomerShare)
	if c.config.MaxFiles > 0 {
		places = min(places, c.config.MaxFiles-newcomers-len(c.streams))
	}
	return max(1, places), newcomers
}

// awaitRoom waits until one more connection may be open. It reports false if the server closes first. Clients wait in
// the listener's backlog meanwhile.
func (c *connections) awaitRoom() bool {
	for {
		c.mu.Lock()
		wait := c.makeRoom()
		c.mu.Unlock()
		if wait == 0 {
			return true
		}
		select {
		case <-c.freed:
		case <-time.After(wait):
		case <-c.done:
			return false
		}
	}
}

// makeRoom closes a connection if a new one needs its room. It returns 0, or how long to wait if none may be closed
// yet. The caller holds mu.
func (c *connections) makeRoom() (wait time.Duration) {
	places, newcomers := c.places()
	if len(c.open) < places+newcomers {
		return 0
	}
	oldest, idle := connAt(c.newcomers.Front()), connAt(c.firstIdle())
	var age time.Duration
	if oldest != nil {
		age = time.Since(oldest.accepted)
	}
	switch {
	case idle != nil && age < silentTime:
		c.evict(idle)
	case age >= newcomerTime:
		c.evict(oldest)
	default:
		return newcomerTime - age
	}
	return 0
}

// admit gives a place to a connection whose request has arrived. It returns 0, or the status of the rejection.
func (c *connections) admit(served *conn, isProbe bool) (status int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, isOpen := c.open[served]; !isOpen {
		return http.StatusServiceUnavailable // It has just been evicted, so its request must have no effect.
	}
	status = c.freePlace(served)
	if status == 0 || isProbe { // No newer connection interrupts the response to a probe.
		c.newcomers.Remove(served.element)
	}
	if status == 0 {
		served.element = c.placed.PushFront(served)
		served.hasPlace, served.admitted = true, true
		c.perIP[served.ip]++
	}
	return status
}

// freePlace evicts an idle connection if a newcomer needs its place. It returns 0, or the status of the limit that
// busy connections have reached. The caller holds mu.
func (c *connections) freePlace(served *conn) (status int) {
	if limit := c.config.MaxConnectionsPerIP; limit > 0 && served.ip.IsValid() && c.perIP[served.ip] >= limit {
		// The search is short, because this address has most of the places.
		for element := c.firstIdle(); element != nil; element = element.Next() {
			if idle := connAt(element); idle.ip == served.ip {
				c.evict(idle)
				return 0
			}
		}
		return http.StatusTooManyRequests
	}
	if places, _ := c.places(); c.placed.Len()-1 < places { // One element is the divider.
		return 0
	}
	idle := connAt(c.firstIdle())
	if idle == nil {
		return http.StatusServiceUnavailable
	}
	c.evict(idle)
	return 0
}

// firstIdle returns the element of the connection that has been idle longest, or nil. The caller holds mu.
func (c *connections) firstIdle() *list.Element { return c.divider.Next() }

// evict closes a connection, and frees its room at once. The caller holds mu.
func (c *connections) evict(served *conn) {
	c.forget(served)
	served.Conn.Close()
}

func connAt(element *list.Element) *conn {
	if element == nil {
		return nil
	}
	served, _ := element.Value.(*conn)
	return served
}

// checkLimits returns the problem for a request whose connection gets no place. route may be nil.
func (s *Server) checkLimits(r *Request, served *conn, route *Route) error {
	if served == nil || served.admitted {
		return nil
	}
	isProbe := route != nil && route.Probe
	status := s.conns.admit(served, isProbe)
	if status == 0 {
		return nil
	}
	r.HTTP.SetConnectionClose()
	if isProbe {
		return nil
	}
	s.config.Metrics.ConnectionsRejected.Add(1)
	p := s.config.Reject(status, errTooManyConnections)
	p.RetryAfter = 1
	return p
}
