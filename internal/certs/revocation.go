package certs

import (
	"bytes"
	"crypto/x509"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/network"
)

// Removing a CA from ca.pem is the only way to revoke certificates. TLS verifies a certificate only
// during the handshake, so this file closes the connections that a removed CA has vouched for.

// revocationInterval is the time between two checks of the connections. With checkInterval, it must
// stay within the two seconds that docs/security.md promises.
const revocationInterval = 500 * time.Millisecond

// verifiedPeers are the open connections whose peers have presented a certificate.
type verifiedPeers struct {
	mu    sync.Mutex // guards what follows
	all   []verifiedPeer
	timer *time.Timer // runs closeRevoked; nil while there are no connections
}

type verifiedPeer struct {
	carrier network.Carrier
	chains  [][]*x509.Certificate
	trusted *authorities // the CAs that the chains were last checked against
}

// track remembers a connection until it is closed. It ignores peers without a certificate.
func (c *Certificates) track(conn net.Conn, chains [][]*x509.Certificate) {
	carrier := network.CarrierOf(conn)
	if carrier == nil || len(chains) == 0 {
		return
	}
	p := &c.peers
	p.mu.Lock()
	defer p.mu.Unlock()
	p.all = append(p.all, verifiedPeer{carrier: carrier, chains: chains})
	if p.timer == nil {
		p.timer = time.AfterFunc(revocationInterval, c.closeRevoked)
	}
}

func (c *Certificates) closeRevoked() {
	p := &c.peers
	p.mu.Lock()
	defer p.mu.Unlock()
	p.all = slices.DeleteFunc(p.all, func(peer verifiedPeer) bool { return peer.carrier.IsClosed() })
	if len(p.all) == 0 {
		p.timer = nil
		return
	}
	cas, closed := c.get().cas, 0
	for i := range p.all {
		peer := &p.all[i]
		if peer.trusted != cas && !slices.ContainsFunc(peer.chains, cas.hasRootOf) {
			_ = peer.carrier.Close() // The connection's owner notices at its next read or write.
			closed++
		}
		peer.trusted = cas
	}
	if closed > 0 {
		c.logger.Warn("closed the connections of peers whose CA was removed", "connections", closed, "file", c.caFile.name)
	}
	p.timer.Reset(revocationInterval)
}

// hasRootOf reports whether a verified chain ends in one of the CAs. It compares keys, so a CA that
// was reissued with a longer validity keeps its connections.
func (a *authorities) hasRootOf(chain []*x509.Certificate) bool {
	key := chain[len(chain)-1].RawSubjectPublicKeyInfo
	return slices.ContainsFunc(a.list, func(ca *x509.Certificate) bool { return bytes.Equal(ca.RawSubjectPublicKeyInfo, key) })
}
