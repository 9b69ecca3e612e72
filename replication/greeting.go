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

// greeting includes this node's address only if the flags name the cluster. Otherwise a copy, which knows
// the members from its directory, could take a stopped node's place.
func (d *Discovery) greeting(to string, listening bool) joinRequest {
	request := joinRequest{Process: d.process}
	if listening && (len(d.roster.joinAt) > 0 || d.hasConfiguredPeerAt(to)) {
		request.ListensAt = d.roster.ownAddress()
	}
	return request
}

func (d *Discovery) hasConfiguredPeerAt(address string) bool {
	for node, current := range d.roster.Addresses() {
		if current == address && d.roster.IsConfigured(node) {
			return true
		}
	}
	return false
}

// announceAddress greets a peer that has just become reachable, until the peer reaches this node too.
// It may have restarted with flags that have an earlier address of this node.
func (d *Discovery) announceAddress(node int32) {
	for wait := joinRetryInterval; pause(wait, d.ctx.Done()) && d.identity().isFormed(); wait = min(2*wait, time.Minute) {
		ctx, cancel := context.WithTimeout(d.ctx, greetingTimeout)
		address := d.roster.Addresses()[node]
		response, err := d.requestAt(ctx, address, d.greeting(address, true))
		for _, l := range response.Moved { // Two nodes that have both moved cannot greet each other.
			d.learnLocation(l)
		}
		if cancel(); !d.isConnectedWith(node) || err == nil && !response.Unreached {
			return
		}
	}
}

func (d *Discovery) isConnectedWith(node int32) bool {
	return slices.ContainsFunc(d.endpoint.Peers(), func(p transport.PeerStatus) bool { return p.Node == node && p.Connected })
}

// greetAll returns an error if this node must not run.
func (d *Discovery) greetAll(listening bool) error {
	addresses := slices.Concat(slices.Collect(maps.Values(d.roster.Addresses())), d.roster.joinAt, []string{d.roster.Registry().Find(d.self.Node).Address})
	slices.Sort(addresses)
	addresses = slices.DeleteFunc(slices.Compact(addresses), func(address string) bool {
		return address == "" || address == d.roster.listenAt || listening && address == d.roster.ownAddress()
	})
	if !listening {
		d.resolveAll(addresses)
	}
	ctx, cancel := context.WithTimeout(d.ctx, greetingTimeout)
	defer cancel()
	errs := make([]error, len(addresses))
	var all sync.WaitGroup
	for i, address := range addresses {
		all.Go(func() {
			switch response, err := d.requestAt(ctx, address, d.greeting(address, listening)); {
			case errors.Is(err, errSuperseded):
				errs[i] = d.fence.afterGreeting(address, &response)
			case errors.Is(err, transport.ErrSelf) && !listening:
				errs[i] = runsAlready(d.self.Node, address)
			case errors.Is(err, members.ErrRefused) && slices.Contains(d.roster.joinAt, address):
				errs[i] = err
			case (errors.Is(err, transport.ErrOtherCluster) || errors.Is(err, members.ErrRefused)) && !listening:
				errs[i] = d.rivalWatch.giveWayAt(address)
			case response.RunsAt != "":
				errs[i] = runsAlready(d.self.Node, response.RunsAt)
			case err == nil && listening:
				d.learnLocation(response.Location)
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
func (d *Discovery) resolveAll(addresses []string) {
	if d.resolve == nil {
		return
	}
	ctx, cancel := context.WithTimeout(d.ctx, resolveTimeout)
	defer cancel()
	var all sync.WaitGroup
	for _, address := range addresses {
		all.Go(func() { _ = d.resolve(ctx, address) }) // The dials report a failure.
	}
	all.Wait()
}

func (d *Discovery) runGreetings() {
	for pause(joinRetryInterval, d.ctx.Done()) && d.groups.Group(record.Metadata).Leader().Node < 0 {
		if err := d.greetAll(true); err != nil {
			d.exit(err)
			return
		}
	}
}

func runsAlready(node int32, address string) error {
	return members.Refuse("node %d is running already, at %s, and this directory is a copy of its data: "+
		"to add a node, use a new --node and an empty directory; to move it, stop it and copy its directory again", node, address)
}

// isOtherProcess reports whether this node is connected with an incarnation, and not in the given process.
func (d *Discovery) isOtherProcess(ctx context.Context, peer transport.Peer, asking process) bool {
	ctx, cancel := context.WithTimeout(ctx, greetingTimeout/2)
	defer cancel()
	connected, err := parseProcess(d.endpoint.CallControl(ctx, peer, kinds.CallProcess, nil))
	return err == nil && connected.ID != asking.ID
}

// learnLocation makes this node dial a member at another address, if the known one does not work.
func (d *Discovery) learnLocation(l location) {
	in := d.groups.Group(record.Metadata).currentInstance()
	isLost := func(p transport.PeerStatus) bool {
		return p.Node == l.Peer.Node && !p.Connected && p.Address != l.Address
	}
	if in == nil || l.Address == "" || !slices.Contains(in.voters(), l.Peer) || !slices.ContainsFunc(d.endpoint.Peers(), isLost) {
		return
	}
	if d.roster.IsConfigured(l.Peer.Node) {
		d.spawn(func() { d.overrideConfigured(l) })
	} else {
		d.roster.noteMove(l)
	}
}

// overrideConfigured tries both addresses first. Behind a NAT or a proxy, a member's own address differs
// from the one at which its peers reach it, although it has not moved.
func (d *Discovery) overrideConfigured(l location) {
	if d.findAt(d.roster.Addresses()[l.Peer.Node], l.Peer) == nil {
		return
	}
	if err := d.findAt(l.Address, l.Peer); err != nil {
		d.logger.Warn("a node is unreachable at its new address too: check its name, its certificate and the firewall", "node", l.Peer.Node, "address", l.Address, "error", err)
		return
	}
	if l.Address != d.roster.configured[l.Peer.Node] {
		d.logger.Warn("a node has moved: put its new address in --peers for the next start", "node", l.Peer.Node, "address", l.Address)
	}
	d.roster.noteMove(l)
}

// findAt returns an error unless a member responds at an address.
func (d *Discovery) findAt(address string, member transport.Peer) error {
	ctx, cancel := context.WithTimeout(d.ctx, greetingTimeout)
	defer cancel()
	response, err := d.requestAt(ctx, address, joinRequest{Process: d.process})
	if err == nil && response.Location.Peer != member {
		return errors.New("another node responds there")
	}
	return err
}
