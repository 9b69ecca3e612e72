package httpserver

import (
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"

	"github.com/stela-db/stela/internal/network"
)

// conn returns the connection as it was accepted.
func (r *Request) conn() net.Conn {
	if served, ok := r.HTTP.Conn().(*conn); ok {
		return served.Conn
	}
	return r.HTTP.Conn()
}

// IsTLS reports whether the request came over TLS.
func (r *Request) IsTLS() bool { return network.IsTLS(r.conn()) }

// PeerCertificate returns the verified certificate that the client has shown, nil if it has shown none.
func (r *Request) PeerCertificate() *x509.Certificate { return network.PeerCertificate(r.conn()) }

// RemoteHost returns the client's IP address, or the name of its host on networks without addresses.
func (r *Request) RemoteHost() string {
	remote := r.conn().RemoteAddr().String()
	if address, err := netip.ParseAddrPort(remote); err == nil {
		return address.Addr().Unmap().WithZone("").String()
	}
	if host, _, err := net.SplitHostPort(remote); err == nil {
		return host
	}
	return remote
}

// ErrClearCredentials says that a client has sent a password or token that others could read.
var ErrClearCredentials = errors.New("passwords and tokens are taken only over TLS, or from this machine")

// Authorization returns the request's Authorization header, "" if there is none. It refuses one that others could read.
func (r *Request) Authorization() (string, error) {
	headers := r.HTTP.Request.Header.PeekAll("Authorization")
	switch {
	case len(headers) == 0:
		return "", nil
	case len(headers) > 1:
		return "", errors.New("several Authorization headers")
	case !r.IsTLS() && !network.IsLocalHost(r.RemoteHost()):
		return "", ErrClearCredentials
	}
	return string(headers[0]), nil
}

// ParseBasic returns the user and the password of an Authorization header.
func ParseBasic(authorization string) (user, password string, ok bool) {
	return (&http.Request{Header: http.Header{"Authorization": {authorization}}}).BasicAuth()
}

// ClientCertHeader is the header in which a server tells another one of its client's certificate (RFC 9440).
const ClientCertHeader = "Client-Cert"

// FormatClientCert returns the value of a Client-Cert header.
func FormatClientCert(certificate *x509.Certificate) string {
	return ":" + base64.StdEncoding.EncodeToString(certificate.Raw) + ":"
}

// ParseClientCert is the inverse of FormatClientCert.
func ParseClientCert(value string) (*x509.Certificate, error) {
	text, opened := strings.CutPrefix(value, ":")
	text, closed := strings.CutSuffix(text, ":")
	if !opened || !closed {
		return nil, fmt.Errorf("header %s: expected base64 between colons", ClientCertHeader)
	}
	der, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return nil, fmt.Errorf("header %s: %w", ClientCertHeader, err)
	}
	certificate, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("header %s: %w", ClientCertHeader, err)
	}
	return certificate, nil
}
