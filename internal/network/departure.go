package network

import "net"

// PeerHasClosed reports whether the other side has closed or reset a connection, even if some of its data
// is still unread. It does not wait. The end of a connection travels behind its data, so it shows only once
// the rest of that data fits into this side's buffer.
func PeerHasClosed(conn net.Conn) bool {
	switch c := conn.(type) {
	case *acceptedConn:
		return PeerHasClosed(c.Conn)
	case *pipeConn:
		return c.in.hasEnded()
	case *net.TCPConn:
		return hasHungUp(c)
	}
	return false
}

func (p *pipeBuffer) hasEnded() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	blocked, _ := p.pipes.path(p.from, p.to)
	return p.broken != nil || p.closed && !blocked
}
