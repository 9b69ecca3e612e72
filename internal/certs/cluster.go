package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"syscall"

	"github.com/stela-db/stela/internal/network"
)

// CheckNode returns an error unless the own certificate is that of this node.
func (c *Certificates) CheckNode(node int32) error {
	_, err := c.cluster(node)
	return err
}

// cluster returns the name in the own certificate, which must be this node's.
func (c *Certificates) cluster(node int32) (string, error) {
	own, err := NodeOf(c.Own())
	if err == nil && own.Node != node {
		err = fmt.Errorf("certificate %s is for node %d, and this is node %d", c.ownFile.name, own.Node, node)
	}
	return own.Cluster, err
}

// Between returns a network for connections between the nodes of a cluster, which show each other their certificates. With optional
// it also takes connections without TLS, and makes them to nodes that know none, as long as a cluster changes over.
func (c *Certificates) Between(below network.Network, node int32, optional bool, logger *slog.Logger) network.Network {
	c.mu.Lock()
	c.inCluster = true
	c.mu.Unlock()
	return network.Network{
		Listen: func(address string) (net.Listener, error) {
			listener, err := below.Listen(address)
			if err != nil {
				return nil, err
			}
			return network.ListenTLS(listener, c.Server(tls.RequireAndVerifyClientCert), optional), nil
		},
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			var chains [][]*x509.Certificate
			config := c.Client()
			config.VerifyConnection = func(state tls.ConnectionState) error {
				chains = state.VerifiedChains
				return nil
			}
			conn, err := network.DialTLS(ctx, address, below.Dial, config)
			c.track(conn, chains)
			if optional && isPlaintextPeer(err) {
				logger.Debug("node speaks no TLS yet", "address", address)
				return below.Dial(ctx, address)
			}
			return conn, err
		},
		Resolve: below.Resolve,
		VerifyPeer: func(conn net.Conn, peer int32) error {
			if optional && !network.IsTLS(conn) {
				return nil
			}
			return c.verifyPeer(conn, node, peer)
		},
	}
}

// isPlaintextPeer reports whether a handshake ended as it does with a node that has no TLS: it closes the connection, or answers
// with something else.
func isPlaintextPeer(err error) bool {
	_, other := errors.AsType[tls.RecordHeaderError](err)
	return other || errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)
}

// verifyPeer checks that the certificate at the other end of a connection is that of a node of the same cluster.
func (c *Certificates) verifyPeer(conn net.Conn, node, peer int32) error {
	cluster, err := c.cluster(node)
	if err != nil {
		return err
	}
	certificate := network.PeerCertificate(conn)
	if certificate == nil {
		return errors.New("the other side showed no certificate")
	}
	shown, err := NodeOf(certificate)
	if err != nil {
		return err
	}
	if want := (NodeIdentity{cluster, peer}); shown != want {
		return fmt.Errorf("the other side's certificate is that of %s, not of %s", shown, want)
	}
	return nil
}
