// Package members describes the nodes of a cluster and the shards that it has added, and has the
// rules by which they change. It does no I/O.
//
// The metadata holds the registry, and each node keeps a copy in a file, because it needs the
// addresses before the metadata has a leader. A cluster whose nodes have never changed has an empty
// registry, and consists of the nodes that its configuration names.
package members

import (
	"encoding/json"
	"fmt"
	"slices"
)

// A State is a stage in the life of a node.
type State string

// The states of a node. It begins as Joining, can alternate between Active and Draining, and becomes
// Leaving and then Removed.
const (
	Joining  State = "joining"  // It copies the data, and does not vote in all shards yet.
	Active   State = "active"   // It votes and leads.
	Draining State = "draining" // It votes, and leaves leadership to the others.
	Leaving  State = "leaving"  // The leaders take its votes away.
	Removed  State = "removed"  // No node accepts its connections, and its number is never used again.
)

// Votes reports whether a node in this state has a vote in every shard, and is meant to keep it.
func (s State) Votes() bool { return s == Active || s == Draining }

// IsGoing reports whether a node in this state is being removed or has been.
func (s State) IsGoing() bool { return s == Leaving || s == Removed }

// A Node is a present or former node of the cluster.
type Node struct {
	Node    int32  `json:"node"`
	Address string `json:"address,omitempty"` // at which the other nodes reach it
	State   State  `json:"state"`
}

// A Founder is one of the first voters of a shard.
type Founder struct {
	Node        int32    `json:"node"`
	Incarnation [16]byte `json:"incarnation"`
}

// A Shard is a data shard that was added after the cluster was formed.
type Shard struct {
	Number   int       `json:"number"`
	Founders []Founder `json:"founders"` // The first of them starts the first election.
}

// A Registry is immutable once it is shared. The zero value is the empty registry.
type Registry struct {
	Revision uint64  `json:"revision"`         // counts the changes
	Nodes    []Node  `json:"nodes,omitempty"`  // in ascending order
	Shards   []Shard `json:"shards,omitempty"` // in ascending order
	// Superseded has the IDs of the clusters that this one has taken over from. Their nodes must stop.
	Superseded []string `json:"superseded,omitempty"`
}

// Encode returns the registry as JSON.
func (r *Registry) Encode() []byte {
	b, _ := json.Marshal(r) // It has only strings and numbers.
	return b
}

// Decode reverses Encode.
func Decode(b []byte) (*Registry, error) {
	r := &Registry{}
	if err := json.Unmarshal(b, r); err != nil {
		return nil, fmt.Errorf("registry of nodes: %w", err)
	}
	return r, nil
}

// Find returns a node. Its State is empty if the registry does not list it.
func (r *Registry) Find(node int32) Node {
	if i := slices.IndexFunc(r.Nodes, func(n Node) bool { return n.Node == node }); i >= 0 {
		return r.Nodes[i]
	}
	return Node{Node: node}
}

// State returns the state of a node. A node that only the configuration names is Active.
func (r *Registry) State(node int32) State {
	if state := r.Find(node).State; state != "" {
		return state
	}
	return Active
}

// Voters counts the nodes whose state says that they vote.
func (r *Registry) Voters() (count int) {
	for _, n := range r.Nodes {
		if n.State.Votes() {
			count++
		}
	}
	return count
}

// Addresses returns the addresses of the nodes that are not removed. The configured ones take
// precedence, so that an operator can move all nodes to new addresses at once.
func (r *Registry) Addresses(configured map[int32]string) map[int32]string {
	addresses := map[int32]string{}
	for _, n := range r.Nodes {
		if n.State != Removed && n.Address != "" {
			addresses[n.Node] = n.Address
		}
	}
	for node, address := range configured {
		if r.State(node) != Removed {
			addresses[node] = address
		}
	}
	return addresses
}

// Founders returns the founders of an added shard, or nil.
func (r *Registry) Founders(shard int) []Founder {
	if i := slices.IndexFunc(r.Shards, func(s Shard) bool { return s.Number == shard }); i >= 0 {
		return r.Shards[i].Founders
	}
	return nil
}

// LastShard returns the number of the newest added shard, or 0.
func (r *Registry) LastShard() int {
	if len(r.Shards) == 0 {
		return 0
	}
	return r.Shards[len(r.Shards)-1].Number
}
