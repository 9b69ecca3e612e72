package server

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/internal/network"
)

// TLS is which connections a node takes from clients and other nodes.
type TLS string

// The values of TLS. A cluster changes over in two rolling restarts, the first one with optional.
const (
	TLSOff      TLS = "off"      // without TLS
	TLSOptional TLS = "optional" // both, on the same ports
	TLSRequired TLS = "required" // with TLS
)

// ClientCerts is whether clients show certificates.
type ClientCerts string

// The values of ClientCerts. Nodes always show theirs to each other.
const (
	ClientCertsNone      ClientCerts = "none"
	ClientCertsRequested ClientCerts = "requested" // whoever shows one must show a valid one
	ClientCertsRequired  ClientCerts = "required"
)

func (c ClientCerts) authType() tls.ClientAuthType {
	switch c {
	case ClientCertsRequested:
		return tls.VerifyClientCertIfGiven
	case ClientCertsRequired:
		return tls.RequireAndVerifyClientCert
	default:
		return tls.NoClientCert
	}
}

func (c Config) validateTLS() error {
	if all := []TLS{TLSOff, TLSOptional, TLSRequired}; !slices.Contains(all, c.TLS) {
		return fmt.Errorf("tls %q: use one of %s", c.TLS, join(all))
	}
	if all := []ClientCerts{ClientCertsNone, ClientCertsRequested, ClientCertsRequired}; !slices.Contains(all, c.ClientCerts) {
		return fmt.Errorf("client certificates %q: use one of %s", c.ClientCerts, join(all))
	}
	if c.TLS != TLSOff && c.Certs == "" {
		return fmt.Errorf("tls is %s and there are no certificates: create some with 'stela cert' and name their directory with --certs", c.TLS)
	}
	if c.TLS == TLSOptional && c.ClientCerts == ClientCertsRequired {
		return fmt.Errorf("client certificates are %s and tls is %s: clients without TLS have none; require both, or request certificates", c.ClientCerts, c.TLS)
	}
	if c.TLS == TLSOff && c.ClientCerts != ClientCertsNone {
		return fmt.Errorf("client certificates are %s and tls is off: name a directory of certificates with --certs", c.ClientCerts)
	}
	return nil
}

func join[S ~string](all []S) string {
	texts := make([]string, len(all))
	for i, s := range all {
		texts[i] = string(s)
	}
	return strings.Join(texts, ", ")
}

// advertisedHosts returns the hosts that clients and other nodes are told to connect to.
func (c Config) advertisedHosts() []string {
	addresses := []string{c.peers()[c.Node]}
	for _, listener := range c.Kafka {
		addresses = append(addresses, cmp.Or(listener.Advertised, listener.Bind))
	}
	var hosts []string
	for _, address := range addresses {
		if host, _, err := net.SplitHostPort(address); err == nil && !isWildcard(address) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// secure puts TLS between the node and its network, as the configuration says.
func (s *Server) secure() error {
	s.clientNetwork, s.nodeNetwork = s.config.Network, s.config.Network
	if s.config.Auth != AuthOff && s.config.TLS != TLSRequired && s.config.ClusterAddress() != "" {
		s.logger.Warn("clients log in, but whoever reaches this node's cluster address can pass for a node: require TLS", "tls", string(s.config.TLS))
	}
	if s.config.TLS == TLSOff {
		return nil
	}
	own, err := certs.OpenNode(s.config.Certs, s.config.Node, s.logger)
	if err != nil {
		return err
	}
	s.certificates = own
	own.KeepHosts(s.config.advertisedHosts()...)
	s.watchCertificate(own)
	optional := s.config.TLS == TLSOptional
	config := own.Server(s.config.ClientCerts.authType())
	s.clientNetwork.Listen = func(address string) (net.Listener, error) {
		listener, err := s.config.Network.Listen(address)
		if err != nil {
			return nil, err
		}
		return network.ListenTLS(listener, config, optional), nil
	}
	if s.config.ClusterAddress() == "" {
		return nil
	}
	if err := own.CheckNode(s.config.Node); err != nil {
		return err
	}
	s.nodeNetwork = own.Between(s.config.Network, s.config.Node, optional, s.logger)
	return nil
}

// ReloadCertificates reads the node's certificate and CAs again. It logs files that cannot be used,
// and keeps their previous contents.
func (s *Server) ReloadCertificates() {
	if s.certificates != nil {
		s.certificates.Reload()
	}
}
