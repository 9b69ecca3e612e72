package kafka

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"syscall"

	"github.com/stela-db/stela/internal/network"
)

// reportHandshake counts and logs a failed TLS handshake, with what to do about it. Clients that said nothing, such as health checks, have
// not failed.
func (c *connection) reportHandshake(err error) {
	if !errors.Is(err, network.ErrHandshake) || c.ctx.Err() != nil {
		return
	}
	for _, left := range []error{io.EOF, net.ErrClosed, os.ErrDeadlineExceeded, syscall.ECONNRESET, syscall.EPIPE} {
		if errors.Is(err, left) {
			return
		}
	}
	c.server.metrics.FailedHandshakes.Add(1)
	c.server.clientLog.warn("kafka: "+handshakeHint(err), "remote", c.conn.RemoteAddr(), "listener", c.listener.Advertised.Name, "error", err)
}

func handshakeHint(err error) string {
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return "a client without TLS was refused: set its security.protocol to SSL or SASL_SSL"
	}
	if remote, ok := errors.AsType[*net.OpError](err); ok && remote.Op == "remote error" {
		return "a client refused this node's certificate: it has to trust ca.pem, and to connect to a name that is in the certificate"
	}
	return "a client's TLS handshake failed: check its certificate ('stela cert' creates one) and its versions of TLS"
}
