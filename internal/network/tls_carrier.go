package network

import "net"

// A Carrier is the connection below a TLS connection. Closing it never waits for the peer, unlike
// closing the TLS connection, which sends an alert.
type Carrier interface {
	Close() error
	// IsClosed reports whether this side has closed the connection.
	IsClosed() bool
}

// CarrierOf returns the carrier of a connection from DialTLS, or of the connection in the
// tls.ClientHelloInfo of a listener from ListenTLS. It returns nil for other connections.
func CarrierOf(conn net.Conn) Carrier {
	switch c := conn.(type) {
	case *tlsConn:
		return c.out
	case *recordWriter:
		return c
	}
	return nil
}

// Close implements Carrier and net.Conn.
func (w *recordWriter) Close() error {
	w.closed.Store(true)
	return w.Conn.Close()
}

// IsClosed implements Carrier.
func (w *recordWriter) IsClosed() bool { return w.closed.Load() }

// Close implements net.Conn.
func (c *acceptedConn) Close() error {
	c.closed.Store(true)
	return c.Conn.Close()
}
