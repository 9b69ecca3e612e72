package replication

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	iofs "io/fs"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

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

// A Roster is a node's list of the cluster's nodes and their addresses. It combines the flags, the newest
// registry that the node knows, and the addresses that members have announced in their greetings.
type Roster struct {
	*host
	// These fields come from Config.Peers, Config.Join and Config.Listen, and never change.
	configured map[int32]string
	joinAt     []string
	listenAt   string

	// nodeSet is never nil. Only adopt replaces it, and stores a newer registry in the file first.
	nodeSet     atomic.Pointer[nodeSet]
	advisedJoin bool // belongs to adopt, which logs that advice once

	mu      sync.Mutex        // guards the fields below
	offered *members.Registry // the newest one: that of nodeSet, or one with a higher revision
	moved   map[int32]string  // addresses from greetings, which the registry does not have yet
}

func newRoster(h *host, config *Config, stored *members.Registry) *Roster {
	r := &Roster{host: h, configured: config.Peers, joinAt: config.Join, listenAt: config.Listen, offered: stored, moved: map[int32]string{}}
	r.nodeSet.Store(newNodeSet(stored, config.Node, config.Peers))
	return r
}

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

func (r *Roster) store(registry *members.Registry) error {
	b := registry.Encode()
	return writeFile(r.fs, r.fs.PathJoin(r.dir, registryName), binary.LittleEndian.AppendUint32(b, record.Castagnoli(0, b)))
}

// Nodes returns the numbers of the cluster's nodes in ascending order, including this one and those
// that are joining or leaving. The slice must not be modified.
func (r *Roster) Nodes() []int32 { return r.nodeSet.Load().nodes }

// Voters is like Nodes, but omits the other nodes that are still joining, which may never get the data.
func (r *Roster) Voters() []int32 { return r.nodeSet.Load().voters }

func (r *Roster) hasOtherVoters() bool { return len(r.Voters()) > 1 }

// Addresses returns the cluster addresses of the nodes. The map must not be modified.
func (r *Roster) Addresses() map[int32]string { return r.nodeSet.Load().addresses }

// IsConfigured reports whether Config.Peers names a node.
func (r *Roster) IsConfigured(node int32) bool { return r.configured[node] != "" }

// Listens reports whether other nodes can connect to this one.
func (r *Roster) Listens() bool { return r.listenAt != "" }

// Registry returns the newest registry that this node has adopted.
func (r *Roster) Registry() *members.Registry { return r.nodeSet.Load().Registry }

// otherNodes returns the numbers of the other nodes in ascending order.
func (r *Roster) otherNodes() []int32 {
	return slices.DeleteFunc(slices.Clone(r.Nodes()), func(node int32) bool { return node == r.self.Node })
}

// Offer makes the node adopt a committed registry soon, unless it knows a newer one. It does not block.
func (r *Roster) Offer(registry *members.Registry) {
	r.mu.Lock()
	isNewer := registry.Revision > r.offered.Revision
	if isNewer {
		r.offered = registry
	}
	r.mu.Unlock()
	if isNewer {
		r.changed.raise()
	}
}

// newest returns the newest registry that was offered, which may not be adopted yet.
func (r *Roster) newest() *members.Registry {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.offered
}

// adopt connects to the nodes of the newest registry. Only one goroutine may call it.
func (r *Roster) adopt() error {
	registry := r.newest()
	set, isNewer := newNodeSet(registry, r.self.Node, r.preferredAddresses(registry)), registry.Revision > r.Registry().Revision
	if isNewer {
		if err := r.store(registry); err != nil {
			return err
		}
	}
	if isNewer || !maps.Equal(set.addresses, r.Addresses()) {
		r.nodeSet.Store(set)
		r.endpoint.SetPeers(set.addresses)
		r.noteAddresses()
	}
	if isNewer {
		r.logger.Info("the cluster's nodes have changed", "nodes", registry.Nodes, "revision", registry.Revision)
		if len(set.nodes) > 1 && len(r.configured) < 2 && len(r.joinAt) == 0 && !r.advisedJoin {
			r.logger.Warn("add --join with the other nodes to this node's flags, so that it finds its cluster after the loss of its disk")
			r.advisedJoin = true
		}
		r.exchangeWithAll()
	}
	if registry.State(r.self.Node) == members.Removed {
		return ErrRemoved
	}
	return nil
}

// exchange sends this node's registry to a peer, and is offered the peer's in return.
func (r *Roster) exchange(node int32) {
	ctx, cancel := context.WithTimeout(r.ctx, membershipTimeout)
	defer cancel()
	response, err := r.endpoint.Call(ctx, node, kinds.CallRegistry, r.Registry().Encode())
	if err == nil {
		_, err = r.handleRegistry(ctx, transport.Peer{}, response)
	}
	if err != nil {
		r.logger.Debug("cannot exchange the registry", "node", node, "error", err)
	}
}

// exchangeWithAll does not wait for the peers.
func (r *Roster) exchangeWithAll() {
	for _, p := range r.endpoint.Peers() {
		if p.Connected {
			r.spawn(func() { r.exchange(p.Node) })
		}
	}
}

func (r *Roster) handleRegistry(_ context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	registry, err := members.Decode(request)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", err, record.ErrCorrupt)
	}
	r.Offer(registry)
	return r.Registry().Encode(), nil
}

// Reset makes this node forget the other nodes, during Recover or Restore. It takes the
// metadata's registry, and returns the one that must replace it, or nil if the cluster never had one.
// If the cluster keeps its ID, the nodes that it has removed could still connect, so they stay listed.
// supersedes has the clusters that the node takes over from.
func (r *Roster) Reset(stored *members.Registry, keepsID bool, supersedes []string) (*members.Registry, error) {
	if r.Registry().Revision > stored.Revision {
		stored = r.Registry()
	}
	identity := r.identity()
	if stored.Revision == 0 && identity.AddedShards == 0 && len(supersedes) == 0 {
		return nil, nil // No row may be written below the feature level.
	}
	next := stored.Alone(members.Founder(r.self), identity.DataShards+1, identity.shards())
	next.Superseded = slices.Compact(slices.Sorted(slices.Values(slices.Concat(stored.Superseded, supersedes))))
	for _, node := range stored.Nodes {
		if keepsID && node.State == members.Removed {
			next.Put(node)
			next.Put(members.Node{Node: r.self.Node, Address: stored.Find(r.self.Node).Address, State: members.Active})
		}
	}
	return next, r.store(next)
}

// ownAddress returns this node's address in Config.Peers.
func (r *Roster) ownAddress() string { return r.configured[r.self.Node] }

// isJoining reports whether this node is meant for a cluster that exists, so that it must not form one.
func (r *Roster) isJoining() bool { return len(r.joinAt) > 0 || r.Registry().Revision > 0 }

// HasGrown reports whether the cluster has nodes besides those with which it was formed or recovered.
func (r *Roster) HasGrown() bool {
	identity := r.identity()
	return identity.isFormed() && len(r.Nodes()) > 1 && slices.ContainsFunc(r.Nodes(), func(node int32) bool {
		return !slices.ContainsFunc(identity.members, func(founder transport.Peer) bool { return founder.Node == node })
	})
}

// hasSuperseded reports whether this node's cluster has taken over from another one.
func (r *Roster) hasSuperseded(cluster [16]byte) bool {
	return slices.Contains(r.Registry().Superseded, formatCluster(cluster))
}

func (r *Roster) noteMove(l location) {
	r.mu.Lock()
	r.moved[l.Peer.Node] = l.Address
	r.mu.Unlock()
	r.changed.raise()
}

// movedPeers returns the connected nodes whose address this node has learned from a greeting.
func (r *Roster) movedPeers() (moved []location) {
	peers := r.endpoint.Peers()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range peers {
		if p.Connected && r.moved[p.Node] == p.Address {
			moved = append(moved, location{p.Peer, p.Address})
		}
	}
	return moved
}

// preferredAddresses returns the addresses that take precedence over those of the next registry. A
// learned address counts until the registry has a new one for that node, unless the flags would hide that one.
func (r *Roster) preferredAddresses(next *members.Registry) map[int32]string {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.moved, func(node int32, _ string) bool {
		return !r.IsConfigured(node) && next.Find(node).Address != r.Registry().Find(node).Address
	})
	addresses := map[int32]string{}
	maps.Copy(addresses, r.configured)
	maps.Copy(addresses, r.moved)
	return addresses
}
