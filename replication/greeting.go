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
	"github.com/stela-db/stela/internal/registry"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

// A member greets all addresses that it knows: once before it listens, and then until it knows a leader.
// A greeting is a join request without an address, and needs no leader. It shows whether another process
// runs with a copy of the same directory, and lets nodes find each other that have all moved.

const (
	greetingTimeout = time.Second
	// greetingGrace is the wait for further responses after the first, so that a dead machine does not
	// delay the start of the other nodes.
	greetingGrace = 100 * time.Millisecond
)

// A location says where a member listens.
type location struct {
	Peer    transport.Peer `json:"peer"`
	Address string         `json:"address"`
}

func (n *Node) ownAddress() string { return n.config.Peers[n.config.Node] }

// greetAll returns an error if this node must not run.
func (n *Node) greetAll(listening bool) error {
	addresses := slices.Concat(slices.Collect(maps.Values(n.Addresses())), n.config.Join, []string{n.Registry().Find(n.config.Node).Address})
	slices.Sort(addresses)
	addresses = slices.DeleteFunc(slices.Compact(addresses), func(address string) bool {
		return address == "" || address == n.config.Listen || listening && address == n.ownAddress()
	})
	ctx, cancel := context.WithTimeout(n.ctx, greetingTimeout)
	defer cancel()
	request := joinRequest{Process: n.process}
	if listening && len(n.config.Join) > 0 { // Without that flag, a copy must not take a stopped node's place.
		request.ListensAt = n.ownAddress()
	}
	errs := make([]error, len(addresses))
	var all sync.WaitGroup
	for i, address := range addresses {
		all.Go(func() {
			switch response, err := n.requestAt(ctx, address, request); {
			case errors.Is(err, transport.ErrSelf) && !listening:
				errs[i] = runsAlready(n.config.Node, address)
			case errors.Is(err, registry.ErrRefused) && slices.Contains(n.config.Join, address):
				errs[i] = err
			case (errors.Is(err, transport.ErrOtherCluster) || errors.Is(err, registry.ErrRefused)) && !listening:
				errs[i] = n.giveWayAt(address)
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

func (n *Node) runGreetings() {
	for pause(joinRetryInterval, n.ctx.Done()) && n.Group(record.Metadata).Leader().Node < 0 {
		if err := n.greetAll(true); err != nil {
			n.config.Fatal(err)
			return
		}
	}
}

func runsAlready(node int32, address string) error {
	return registry.Refuse("node %d is running already, at %s, and this directory is a copy of its data: "+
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
	if in == nil || l.Address == "" || n.IsConfigured(l.Peer.Node) || !slices.Contains(in.voters(), l.Peer) || !slices.ContainsFunc(n.endpoint.Peers(), isLost) {
		return
	}
	n.mu.Lock()
	n.moved[l.Peer.Node] = l.Address
	n.mu.Unlock()
	n.wakeMembership()
}

// preferredAddresses returns the addresses that take precedence over those of the next registry. A
// learned address counts until the registry has a new one for that node.
func (n *Node) preferredAddresses(next *registry.Registry) map[int32]string {
	n.mu.Lock()
	defer n.mu.Unlock()
	maps.DeleteFunc(n.moved, func(node int32, _ string) bool { return next.Find(node).Address != n.Registry().Find(node).Address })
	addresses := maps.Clone(n.moved)
	maps.Copy(addresses, n.config.Peers)
	return addresses
}
