package replication

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

// A member greets all addresses that it knows: once before it listens, and then until it knows a leader.
// A greeting is a join request without an address, and needs no leader. It shows whether another process
// runs with a copy of the same directory, and lets nodes find a member that has moved.

const (
	greetingTimeout = time.Second
	// greetingGrace is the wait for further responses after the first, so that a dead machine does not
	// delay the start of the other nodes.
	greetingGrace = 100 * time.Millisecond
	// resolveTimeout lets the lookups before the first greeting get past a silent name server.
	resolveTimeout = 12 * time.Second
)

// A location says where a member listens.
type location struct {
	Peer    transport.Peer `json:"peer"`
	Address string         `json:"address"`
}

func (n *Node) ownAddress() string { return n.config.Peers[n.config.Node] }

// greeting includes this node's address only if the flags name the cluster. Otherwise a copy, which knows
// the members from its directory, could take a stopped node's place.
func (n *Node) greeting(to string, listening bool) joinRequest {
	request := joinRequest{Process: n.process}
	if listening && (len(n.config.Join) > 0 || n.hasConfiguredPeerAt(to)) {
		request.ListensAt = n.ownAddress()
	}
	return request
}

func (n *Node) hasConfiguredPeerAt(address string) bool {
	for node, current := range n.Addresses() {
		if current == address && n.IsConfigured(node) {
			return true
		}
	}
	return false
}

// movedPeers returns the connected nodes whose address this node has learned from a greeting.
func (n *Node) movedPeers() (moved []location) {
	peers := n.endpoint.Peers()
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, p := range peers {
		if p.Connected && n.moved[p.Node] == p.Address {
			moved = append(moved, location{p.Peer, p.Address})
		}
	}
	return moved
}

// announceAddress greets a peer that has just become reachable, until the peer reaches this node too.
// It may have restarted with flags that have an earlier address of this node.
func (n *Node) announceAddress(node int32) {
	for wait := joinRetryInterval; pause(wait, n.ctx.Done()) && n.currentIdentity().isFormed(); wait = min(2*wait, time.Minute) {
		ctx, cancel := context.WithTimeout(n.ctx, greetingTimeout)
		address := n.Addresses()[node]
		response, err := n.requestAt(ctx, address, n.greeting(address, true))
		for _, l := range response.Moved { // Two nodes that have both moved cannot greet each other.
			n.learnLocation(l)
		}
		if cancel(); !n.isConnectedWith(node) || err == nil && !response.Unreached {
			return
		}
	}
}

func (n *Node) isConnectedWith(node int32) bool {
	return slices.ContainsFunc(n.endpoint.Peers(), func(p transport.PeerStatus) bool { return p.Node == node && p.Connected })
}

// greetAll returns an error if this node must not run.
func (n *Node) greetAll(listening bool) error {
	addresses := slices.Concat(slices.Collect(maps.Values(n.Addresses())), n.config.Join, []string{n.Registry().Find(n.config.Node).Address})
	slices.Sort(addresses)
	addresses = slices.DeleteFunc(slices.Compact(addresses), func(address string) bool {
		return address == "" || address == n.config.Listen || listening && address == n.ownAddress()
	})
	if !listening {
		n.resolveAll(addresses)
	}
	ctx, cancel := context.WithTimeout(n.ctx, greetingTimeout)
	defer cancel()
	errs := make([]error, len(addresses))
	var all sync.WaitGroup
	for i, address := range addresses {
		all.Go(func() {
			switch response, err := n.requestAt(ctx, address, n.greeting(address, listening)); {
			case errors.Is(err, errSuperseded):
				errs[i] = n.fence.afterGreeting(address, &response)
			case errors.Is(err, transport.ErrSelf) && !listening:
				errs[i] = runsAlready(n.config.Node, address)
			case errors.Is(err, members.ErrRefused) && slices.Contains(n.config.Join, address):
				errs[i] = err
			case (errors.Is(err, transport.ErrOtherCluster) || errors.Is(err, members.ErrRefused)) && !listening:
				errs[i] = n.rivalWatch.giveWayAt(address)
			case response.RunsAt != "":
				errs[i] = runsAlready(n.config.Node, response.RunsAt)
			case err == nil && listening:
				n.learnLocation(response.Location)
			case err == nil:
				time.AfterFunc(greetingGrace, cancel)
			}
		})
	}
	all.Wait()
	return cmp.Or(errs...)
}

// resolveAll waits for the lookups of some addresses. The first greeting is not repeated, so a slow lookup would
// let a node start that must not run.
func (n *Node) resolveAll(addresses []string) {
	resolve := n.config.Network.Resolve
	if resolve == nil {
		return
	}
	ctx, cancel := context.WithTimeout(n.ctx, resolveTimeout)
	defer cancel()
	var all sync.WaitGroup
	for _, address := range addresses {
		all.Go(func() { _ = resolve(ctx, address) }) // The dials report a failure.
	}
	all.Wait()
}

func (n *Node) runGreetings() {
	for pause(joinRetryInterval, n.ctx.Done()) && n.Group(record.Metadata).Leader().Node < 0 {
		if err := n.greetAll(true); err != nil {
			n.config.Fatal(err)
			return
		}
	}
}

func runsAlready(node int32, address string) error {
	return members.Refuse("node %d is running already, at %s, and this directory is a copy of its data: "+
		"to add a node, use a new --node and an empty directory; to move it, stop it and copy its directory again", node, address)
}

// isOtherProcess reports whether this node is connected with an incarnation, and not in the given process.
func (n *Node) isOtherProcess(ctx context.Context, peer transport.Peer, asking process) bool {
	ctx, cancel := context.WithTimeout(ctx, greetingTimeout/2)
	defer cancel()
	connected, err := parseProcess(n.endpoint.CallControl(ctx, peer, kinds.CallProcess, nil))
	return err == nil && connected.ID != asking.ID
}

// learnLocation makes this node dial a member at another address, if the known one does not work.
func (n *Node) learnLocation(l location) {
	in := n.Group(record.Metadata).currentInstance()
	isLost := func(p transport.PeerStatus) bool {
		return p.Node == l.Peer.Node && !p.Connected && p.Address != l.Address
	}
	if in == nil || l.Address == "" || !slices.Contains(in.voters(), l.Peer) || !slices.ContainsFunc(n.endpoint.Peers(), isLost) {
		return
	}
	if n.IsConfigured(l.Peer.Node) {
		n.spawn(func() { n.overrideConfigured(l) })
	} else {
		n.noteMove(l)
	}
}

// overrideConfigured tries both addresses first. Behind a NAT or a proxy, a member's own address differs
// from the one at which its peers reach it, although it has not moved.
func (n *Node) overrideConfigured(l location) {
	if n.findAt(n.Addresses()[l.Peer.Node], l.Peer) == nil {
		return
	}
	if err := n.findAt(l.Address, l.Peer); err != nil {
		n.config.Logger.Warn("a node is unreachable at its new address too: check its name, its certificate and the firewall", "node", l.Peer.Node, "address", l.Address, "error", err)
		return
	}
	if l.Address != n.config.Peers[l.Peer.Node] {
		n.config.Logger.Warn("a node has moved: put its new address in --peers for the next start", "node", l.Peer.Node, "address", l.Address)
	}
	n.noteMove(l)
}

// findAt returns an error unless a member responds at an address.
func (n *Node) findAt(address string, member transport.Peer) error {
	ctx, cancel := context.WithTimeout(n.ctx, greetingTimeout)
	defer cancel()
	response, err := n.requestAt(ctx, address, joinRequest{Process: n.process})
	if err == nil && response.Location.Peer != member {
		return errors.New("another node responds there")
	}
	return err
}

func (n *Node) noteMove(l location) {
	n.mu.Lock()
	n.moved[l.Peer.Node] = l.Address
	n.mu.Unlock()
	n.wakeMembership()
}

// preferredAddresses returns the addresses that take precedence over those of the next registry. A
// learned address counts until the registry has a new one for that node, unless the flags would hide that one.
func (n *Node) preferredAddresses(next *members.Registry) map[int32]string {
	n.mu.Lock()
	defer n.mu.Unlock()
	maps.DeleteFunc(n.moved, func(node int32, _ string) bool {
		return !n.IsConfigured(node) && next.Find(node).Address != n.Registry().Find(node).Address
	})
	addresses := map[int32]string{}
	maps.Copy(addresses, n.config.Peers)
	maps.Copy(addresses, n.moved)
	return addresses
}
