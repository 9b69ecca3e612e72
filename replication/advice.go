package replication

import (
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

// adviceDelay keeps what an ordinary start passes through out of the log.
const adviceDelay = 2 * time.Second

// Advice describes a problem with the flags or directories of the nodes that this node cannot solve
// by itself, in two sentences. They are empty if it sees none.
func (d *Discovery) Advice() (problem, nextStep string) {
	rivals, registered := d.rivalWatch.currentRivals(true), d.roster.Registry().Find(d.self.Node).Address
	joiner := d.neededJoiner()
	switch {
	case len(rivals) > 0:
		return fmt.Sprintf("Node %d runs with the data of another cluster, which clients may take for this one.", rivals[0]),
			"Stop the nodes whose data you give up, and start them with empty directories and --join."
	case len(d.roster.joinAt) > 0 && !d.identity().isFormed():
		return "This node has found no cluster to join.",
			"Check the addresses in --join. To form a new cluster, start the first node without --join, or all nodes with --peers instead."
	case registered != "" && d.roster.Listens() && registered != d.roster.ownAddress() && d.groups.Group(record.Metadata).Leader().Node < 0:
		return fmt.Sprintf("This node has moved from %s to %s, and finds no leader.", registered, d.roster.ownAddress()),
			"Give each node the new addresses of the others, with --join or --peers."
	case joiner != 0:
		return fmt.Sprintf("Node %d has failed while it joined or left, and this node takes no writes without its vote.", joiner),
			"Start it again. If it is lost for good, stop this node, run 'stela recover --accept-loss' on its directory, and start it."
	}
	return "", ""
}

// IsOutsider reports whether the cluster expects a node that has no replica yet. After a recovery or a restore,
// the configured peers are outsiders until they have joined with empty directories.
func (d *Discovery) IsOutsider(node int32) bool {
	in, state := d.groups.Group(record.Metadata).currentInstance(), d.roster.Registry().Find(node).State
	if in == nil || state != "" && state != members.Joining { // The registry may be newer than this node's replica.
		return false
	}
	servers := in.servers()
	member, other := findMember(servers, transport.Peer{Node: node})
	return len(servers) > 0 && member == nil && other == nil
}

// An adviser logs the advice for a problem that lasts. It is used by one goroutine.
type adviser struct {
	discovery *Discovery
	delay     time.Duration // until a new problem is logged
	problem   string        // at the last check
	due       time.Time     // when it is logged next
}

func (a *adviser) check() {
	switch problem, nextStep := a.discovery.Advice(); {
	case problem != a.problem:
		a.problem, a.due = problem, time.Now().Add(a.delay)
	case problem != "" && time.Now().After(a.due):
		a.due = time.Now().Add(leaderlessEvery)
		a.discovery.logger.Warn("the cluster needs attention", "problem", problem, "next_step", nextStep)
	}
}
