package kafka

import (
	"net"
	"net/netip"
	"time"

	"github.com/stela-db/stela/server/internal/security/access"
)

// refuseConnection closes a connection if its client's address makes more than the quota connection_creation_rate allows, and reports
// whether it did. As in Kafka the client has to wait a little for that, so that it does not come back at once.
func (s *Server) refuseConnection(conn net.Conn) bool {
	quotas := s.quotas()
	if quotas == nil {
		return false
	}
	address, err := netip.ParseAddrPort(conn.RemoteAddr().String())
	if err != nil {
		return false
	}
	limit := quotas.ForIP(address.Addr())
	wait := s.meters.Add(&limit, 0)
	if wait <= 0 {
		s.meters.Add(&limit, 1)
		return false
	}
	s.metrics.ConnectionsRefused.Add(1)
	s.metrics.Throttled(access.ConnectionCreationRate.String()).Observe(wait)
	s.closeLater(conn, wait)
	return true
}

// closeLater closes a connection after a while, or at once when as many wait for that as may be open,
// or as take half of the free files.
func (s *Server) closeLater(conn net.Conn, wait time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || len(s.refused) >= min(s.limits.Connections, (s.limits.Files-len(s.open))/2) {
		_ = conn.Close() // no request was read
		return
	}
	s.refused[conn] = time.AfterFunc(wait, func() { // stopped by Close
		s.mu.Lock()
		delete(s.refused, conn)
		s.mu.Unlock()
		_ = conn.Close()
	})
}

// closeRefused closes the connections that wait for that. It is called with the mutex held.
func (s *Server) closeRefused() {
	for conn, timer := range s.refused {
		timer.Stop()
		_ = conn.Close()
	}
	clear(s.refused)
}
