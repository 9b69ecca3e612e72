package kafka

import (
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/stela-db/stela/server/broker"
)

const (
	// referralTime is how long a client may keep asking a node without a majority on one connection.
	referralTime = time.Second
	// commandLineID is the client id of the stela command. All its releases take a list with one broker for
	// the sign to try their next address, and must be able to inspect a node whose peers are down.
	commandLineID = "stela"
)

// metadataEndpoints returns the brokers for a Metadata response. Clients forget those that it omits, so a node
// that is cut off names its peers, which may have a majority. Most clients keep asking on an open
// connection, so the node closes that when they do.
func (r *request) metadataEndpoints(replicas *broker.Replicas, namesTopics bool) []endpoint {
	c := r.connection
	switch {
	case r.clientID == commandLineID && !namesTopics || r.broker().CheckQuorum() == nil:
		c.referredAt = time.Time{}
		return c.reachableEndpoints(replicas)
	case r.clientID == commandLineID: // It is looking for leaders, and asks the brokers in turn.
	case c.referredAt.IsZero():
		c.referredAt = time.Now()
	case time.Since(c.referredAt) > referralTime && r.peersMayHaveQuorum():
		c.close()
	}
	return slices.DeleteFunc(c.endpoints(), func(e endpoint) bool { return !slices.Contains(replicas.Nodes(), e.node) })
}

// peersMayHaveQuorum is false if too many of them are known to be stopped. A client may then have no other
// connection, and kcat exits when it loses its last one.
func (r *request) peersMayHaveQuorum() bool {
	peers, running := r.broker().Status().Peers, 0
	for _, p := range peers {
		if !strings.Contains(p.Problem, syscall.ECONNREFUSED.Error()) {
			running++
		}
	}
	return 2*running > len(peers)+1
}
