package kafka

import (
	"slices"
	"time"

	"github.com/stela-db/stela/server/broker"
)

// referAfter is the age from which a connection is sent away by a node without a majority. Until then, tools
// get the node's own view, in which they need not wait for brokers that may be down.
const referAfter = 2 * time.Second

// metadataEndpoints returns the brokers for a Metadata response. Clients forget those that it omits, so a node
// that is cut off names its peers, which may have a majority. Most clients keep asking on an open
// connection, so the node closes that when they do.
func (c *connection) metadataEndpoints(replicas *broker.Replicas) []endpoint {
	if time.Since(c.opened) < referAfter || c.server.config.Broker.CheckQuorum() == nil {
		c.referred = false
		return c.reachableEndpoints(replicas)
	}
	if c.referred {
		c.close()
	}
	c.referred = true
	return slices.DeleteFunc(c.endpoints(), func(e endpoint) bool { return !slices.Contains(replicas.Nodes(), e.node) })
}
