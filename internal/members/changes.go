package members

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/stela-db/stela/internal/network"
)

// MaxNodes is how many nodes a cluster may have at a time.
const MaxNodes = 9

// ErrRefused matches the errors for changes that would fail again if they were repeated.
var ErrRefused = errors.New("the change of nodes is refused")

// ErrNoRoom says why a node is not ready. The cluster's health recognizes its text.
var ErrNoRoom = errors.New("this node gets no vote while its disk is full")

type refusal string

func (r refusal) Error() string        { return string(r) }
func (r refusal) Is(target error) bool { return target == ErrRefused }

// Refuse returns an error that matches ErrRefused and has only the given text.
func Refuse(format string, arguments ...any) error { return refusal(fmt.Sprintf(format, arguments...)) }

// ErrRetired matches the refusal of an applicant whose removal is complete.
var ErrRetired = errors.New("the node's number is retired")

type retirement struct{ error }

func (retirement) Is(target error) bool { return target == ErrRefused || target == ErrRetired }

// Retired returns a refusal with the text of err that also matches ErrRetired.
func Retired(err error) error { return retirement{err} }

// An Applicant is a node that asks to join.
type Applicant struct {
	Node        int32    `json:"-"` // The handshake gives the number and the incarnation.
	Incarnation [16]byte `json:"-"`
	Address     string   `json:"address"`
	Level       uint32   `json:"level"` // the newest feature level that it knows
}

// Next returns a copy with the next revision, which the caller may change until it shares it.
func (r *Registry) Next() *Registry {
	return &Registry{Revision: r.Revision + 1, Nodes: slices.Clone(r.Nodes), Shards: slices.Clone(r.Shards), Superseded: r.Superseded}
}

// Equal reports whether two registries differ at most in their revision.
func (r *Registry) Equal(other *Registry) bool {
	return slices.Equal(r.Nodes, other.Nodes) && slices.EqualFunc(r.Shards, other.Shards, func(a, b Shard) bool {
		return a.Number == b.Number && slices.Equal(a.Founders, b.Founders)
	})
}

// Put adds or replaces a node.
func (r *Registry) Put(n Node) {
	i, found := slices.BinarySearchFunc(r.Nodes, n, func(a, b Node) int { return cmp.Compare(a.Node, b.Node) })
	if found {
		r.Nodes[i] = n
	} else {
		r.Nodes = slices.Insert(r.Nodes, i, n)
	}
}

// SetState changes the state of a node.
func (r *Registry) SetState(node int32, state State) {
	n := r.Find(node)
	if n.State = state; state == Removed {
		n.Address = ""
	}
	r.Put(n)
}

// Admit adds an applicant. A node that is listed already may come back at its address with any data
// directory, and at another address with its own, which is what hasItsData reports.
func (r *Registry) Admit(a Applicant, hasItsData bool) error {
	known, addresses := r.Find(a.Node), r.Addresses(nil)
	switch {
	case known.State == Leaving && hasItsData:
		return nil // Its vote may be needed until the removal is complete.
	case known.State.IsGoing():
		return r.refuseGoing(known)
	case known.State != "" && known.Address != a.Address && !hasItsData:
		return Refuse("the cluster has a node %d already, at %s; pass --node %d and an empty directory", a.Node, known.Address, r.freeNumber())
	case known.State == "" && len(addresses) >= MaxNodes:
		return Refuse("the cluster has %d nodes, which is the limit; remove one first", MaxNodes)
	}
	for _, n := range r.Nodes {
		switch {
		case n.Node == a.Node || n.Address == "":
		case n.Address == a.Address && !hasItsData: // Members that move together may swap their addresses.
			return Refuse("node %d has the address %s; pass another --raft, or remove that node first", n.Node, a.Address)
		case known.State == "" && network.IsLoopback(n.Address) != network.IsLoopback(a.Address):
			return Refuse("node %d at %s and a node at %s could not reach each other; give each an address of its machine with --raft",
				n.Node, n.Address, a.Address)
		}
	}
	r.Put(Node{Node: a.Node, Address: a.Address, State: cmp.Or(known.State, Joining)})
	return nil
}

func (r *Registry) refuseGoing(n Node) error {
	err := Refuse("node %d was removed, and its number is never used again; pass --node %d and an empty directory", n.Node, r.freeNumber())
	if n.State == Removed {
		return Retired(err)
	}
	return err
}

// freeNumber returns a number that no node has had.
func (r *Registry) freeNumber() int32 { return r.Nodes[len(r.Nodes)-1].Node + 1 }

// Alone returns the registry of a node that continues without the others. It has the data shards from
// first through last, which the node must found itself if it lacks them.
func (r *Registry) Alone(self Founder, first, last int) *Registry {
	next := &Registry{Revision: r.Revision + 1}
	for number := first; number <= max(last, r.LastShard()); number++ {
		next.Shards = append(next.Shards, Shard{Number: number, Founders: []Founder{self}})
	}
	return next
}
