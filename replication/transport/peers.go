package transport

import (
	"context"
	"maps"
	"slices"
	"time"
)

// peer is another node with the connections to it.
type peer struct {
	node        int32
	address     string
	connections [classes]*peerConn
	roundTrip   roundTripMeter
	ctx         context.Context // ends when the node is no longer a peer at this address
	cancel      context.CancelFunc
}

// PeerStatus is the state of another node.
type PeerStatus struct {
	Peer
	Address   string
	Connected bool
	Err       error     // why it is not connected
	Returned  time.Time // when a lost connection was last established again; zero if none was
}

// SetPeers replaces the addresses of the nodes, which may include this one. It closes the connections
// with the nodes that are no longer among them.
func (e *Endpoint) SetPeers(addresses map[int32]string) {
	e.mu.Lock()
	old, next := e.peerMap(), map[int32]*peer{}
	for node, address := range addresses {
		switch known := old[node]; {
		case node == e.config.Self.Node:
		case known != nil && known.address == address:
			next[node] = known
		default:
			next[node] = e.newPeer(node, address)
		}
	}
	e.peers.Store(&next)
	stale := slices.DeleteFunc(slices.Collect(maps.Keys(e.serverConns)), func(c *serverConn) bool {
		return c.peer == Peer{} || next[c.peer.Node] != nil
	})
	e.mu.Unlock()
	for node, remote := range old {
		if next[node] != remote {
			remote.cancel()
			remote.reconnect()
		}
	}
	for _, c := range stale {
		c.close()
	}
}

// peerMap returns the other nodes. It must not be modified.
func (e *Endpoint) peerMap() map[int32]*peer { return *e.peers.Load() }

// newPeer returns a peer, and connects to it if the endpoint runs. The caller holds e.mu.
func (e *Endpoint) newPeer(node int32, address string) *peer {
	remote := &peer{node: node, address: address}
	remote.ctx, remote.cancel = context.WithCancel(e.ctx)
	for c := range classes {
		remote.connections[c] = newPeerConn(e, remote, c)
	}
	if e.listener != nil && !e.closed {
		e.connect(remote)
	}
	return remote
}

func (e *Endpoint) connect(remote *peer) {
	for _, p := range remote.connections {
		e.run(p.run)
	}
}

func (remote *peer) reconnect() {
	for _, p := range remote.connections {
		p.reconnect()
	}
}

// Peers returns the other nodes in ascending order.
func (e *Endpoint) Peers() []PeerStatus {
	all := e.peerMap()
	peers := make([]PeerStatus, 0, len(all))
	for _, remote := range all {
		peers = append(peers, remote.connections[classControl].status())
	}
	slices.SortFunc(peers, func(a, b PeerStatus) int { return int(a.Node) - int(b.Node) })
	return peers
}
