package replication

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	iofs "io/fs"
	"maps"
	"slices"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

// The metadata decides which nodes the cluster has (internal/members). A node may be unable to
// receive the metadata until it knows its present leader, so it also adopts newer registries from its
// peers, and keeps the newest one in a file.
const (
	registryName     = "registry" // in the data directory: JSON, then its crc u32
	maxRegistryBytes = 1 << 20
)

// ErrRemoved is passed to Config.Fatal when the node learns that it was removed from its cluster.
var ErrRemoved = errors.New("this node was removed from its cluster")

// nodeSet is a registry with what follows from it on this node.
type nodeSet struct {
	*members.Registry
	addresses map[int32]string // including this node's, if it has one
	nodes     []int32          // in ascending order, always including this node
	voters    []int32          // the same, without the others that are still joining
}

func newNodeSet(r *members.Registry, self int32, preferred map[int32]string) *nodeSet {
	s := &nodeSet{Registry: r, addresses: r.Addresses(preferred)}
	s.nodes = slices.Compact(slices.Sorted(slices.Values(append(slices.Collect(maps.Keys(s.addresses)), self))))
	s.voters = slices.DeleteFunc(slices.Clone(s.nodes), func(node int32) bool { return node != self && r.State(node) == members.Joining })
	return s
}

// ReadRegistry returns the data directory's copy of the registry. It is empty if the file is missing
// or damaged, since the metadata and the peers have it too.
func ReadRegistry(fs log.FS, dir string) (*members.Registry, error) {
	b, err := readFile(fs, fs.PathJoin(dir, registryName), maxRegistryBytes)
	if err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return nil, err
	}
	if end := len(b) - 4; end > 0 && binary.LittleEndian.Uint32(b[end:]) == record.Castagnoli(0, b[:end]) {
		return members.Decode(b[:end])
	}
	return &members.Registry{}, nil
}

func (n *Node) writeRegistry(r *members.Registry) error {
	b := r.Encode()
	return writeFile(n.config.FS, n.config.FS.PathJoin(n.config.Dir, registryName), binary.LittleEndian.AppendUint32(b, record.Castagnoli(0, b)))
}

// Nodes returns the numbers of the cluster's nodes in ascending order, including this one and those
// that are joining or leaving. The slice must not be modified.
func (n *Node) Nodes() []int32 { return n.nodeSet.Load().nodes }

// Voters is like Nodes, but omits the other nodes that are still joining, which may never get the data.
func (n *Node) Voters() []int32 { return n.nodeSet.Load().voters }

func (n *Node) hasOtherVoters() bool { return len(n.Voters()) > 1 }

// Addresses returns the cluster addresses of the nodes. The map must not be modified.
func (n *Node) Addresses() map[int32]string { return n.nodeSet.Load().addresses }

// IsConfigured reports whether Config.Peers names a node.
func (n *Node) IsConfigured(node int32) bool { return n.config.Peers[node] != "" }

// Listens reports whether other nodes can connect to this one.
func (n *Node) Listens() bool { return n.config.Listen != "" }

// Registry returns the newest registry that this node has adopted.
func (n *Node) Registry() *members.Registry { return n.nodeSet.Load().Registry }

// otherNodes returns the numbers of the other nodes in ascending order.
func (n *Node) otherNodes() []int32 {
	return slices.DeleteFunc(slices.Clone(n.Nodes()), func(node int32) bool { return node == n.config.Node })
}

// OfferRegistry makes the node adopt a committed registry soon, unless it knows a newer one. It does
// not block.
func (n *Node) OfferRegistry(r *members.Registry) {
	n.mu.Lock()
	isNewer := r.Revision > n.offered.Revision
	if isNewer {
		n.offered = r
	}
	n.mu.Unlock()
	if isNewer {
		n.wakeMembership()
	}
}

// adoptRegistry connects to the nodes of the newest registry that was offered, and starts its shards.
func (n *Node) adoptRegistry() error {
	n.mu.Lock()
	r := n.offered
	n.mu.Unlock()
	set, isNewer := newNodeSet(r, n.config.Node, n.preferredAddresses(r)), r.Revision > n.Registry().Revision
	if isNewer {
		if err := n.writeRegistry(r); err != nil {
			return err
		}
	}
	if isNewer || !maps.Equal(set.addresses, n.Addresses()) {
		n.nodeSet.Store(set)
		n.endpoint.SetPeers(set.addresses)
		n.noteAddresses()
	}
	if isNewer {
		n.config.Logger.Info("the cluster's nodes have changed", "nodes", r.Nodes, "revision", r.Revision)
		if len(set.nodes) > 1 && len(n.config.Peers) < 2 && len(n.config.Join) == 0 && !n.advisedJoin {
			n.config.Logger.Warn("add --join with the other nodes to this node's flags, so that it finds its cluster after the loss of its disk")
			n.advisedJoin = true
		}
		n.exchangeRegistryWithAll()
	}
	if r.State(n.config.Node) == members.Removed {
		return ErrRemoved
	}
	return n.addShards(r.LastShard())
}

// exchangeRegistry sends this node's registry to a peer, and is offered the peer's in return.
func (n *Node) exchangeRegistry(node int32) {
	ctx, cancel := context.WithTimeout(n.ctx, membershipTimeout)
	defer cancel()
	response, err := n.endpoint.Call(ctx, node, kinds.CallRegistry, n.Registry().Encode())
	if err == nil {
		_, err = n.handleRegistry(ctx, transport.Peer{}, response)
	}
	if err != nil {
		n.config.Logger.Debug("cannot exchange the registry", "node", node, "error", err)
	}
}

// exchangeRegistryWithAll does not wait for the peers.
func (n *Node) exchangeRegistryWithAll() {
	for _, p := range n.endpoint.Peers() {
		if p.Connected {
			n.spawn(func() { n.exchangeRegistry(p.Node) })
		}
	}
}

func (n *Node) handleRegistry(_ context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	r, err := members.Decode(request)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", err, record.ErrCorrupt)
	}
	n.OfferRegistry(r)
	return n.Registry().Encode(), nil
}

// ResetRegistry makes this node forget the other nodes, during Recover or Restore. It takes the
// metadata's registry, and returns the one that must replace it, or nil if the cluster never had one.
// If the cluster keeps its ID, the nodes that it has removed could still connect, so they stay listed.
// supersedes has the clusters that the node takes over from.
func (n *Node) ResetRegistry(stored *members.Registry, keepsID bool, supersedes []string) (*members.Registry, error) {
	if n.Registry().Revision > stored.Revision {
		stored = n.Registry()
	}
	if stored.Revision == 0 && n.Shards() == n.FirstShards() && len(supersedes) == 0 {
		return nil, nil // No row may be written below the feature level.
	}
	next := stored.Alone(members.Founder(n.self()), n.FirstShards()+1, n.Shards())
	next.Superseded = slices.Compact(slices.Sorted(slices.Values(slices.Concat(stored.Superseded, supersedes))))
	for _, node := range stored.Nodes {
		if keepsID && node.State == members.Removed {
			next.Put(node)
			next.Put(members.Node{Node: n.config.Node, Address: stored.Find(n.config.Node).Address, State: members.Active})
		}
	}
	return next, n.writeRegistry(next)
}
