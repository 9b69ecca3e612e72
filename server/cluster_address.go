package server

import (
	"cmp"
	"fmt"
	"maps"
	"net"
)

// DefaultClusterPort is where a node that joins listens for the others, unless it is told otherwise.
const DefaultClusterPort = "33145"

// ClusterAddress returns the address on which the node listens for other nodes, or "" if it does not.
func (c Config) ClusterAddress() string {
	if address := cmp.Or(c.Cluster, c.Peers[c.Node]); address != "" || len(c.Join) == 0 {
		return address
	}
	host, _, _ := net.SplitHostPort(c.withDefaults().Kafka[0].Bind) // Validate reports a malformed address.
	return net.JoinHostPort(host, DefaultClusterPort)
}

// peers returns the configured addresses of the nodes, including this one's if it listens. A node that
// listens on all addresses is reached at the host that its Kafka clients use.
func (c Config) peers() map[int32]string {
	address := c.ClusterAddress()
	if len(c.Peers) > 0 || address == "" {
		return maps.Clone(c.Peers)
	}
	if isWildcard(address) {
		host, _, _ := net.SplitHostPort(cmp.Or(c.Kafka[0].Advertised, c.Kafka[0].Bind))
		_, port, _ := net.SplitHostPort(address)
		address = net.JoinHostPort(host, port)
	}
	return map[int32]string{c.Node: address}
}

func (c Config) validatePeers() error {
	if c.Cluster != "" {
		if err := checkAddress("cluster", c.Cluster); err != nil {
			return err
		}
	}
	for _, address := range c.Join {
		if err := checkAddress("join", address); err != nil {
			return fmt.Errorf("%w; name the --raft address of a node, such as a:%s", err, DefaultClusterPort)
		}
	}
	peers := c.peers()
	if len(peers) > MaxNodes {
		return fmt.Errorf("%d peers: at most %d", len(peers), MaxNodes)
	}
	if _, ok := peers[c.Node]; !ok && len(peers) > 0 {
		return fmt.Errorf("the peers do not name node %d: list every node of the cluster, this one included", c.Node)
	}
	for node, address := range peers {
		if node < 1 {
			return fmt.Errorf("peer %d: a node's number is 1 or more", node)
		}
		if err := checkAddress(fmt.Sprintf("peer %d", node), address); err != nil {
			return err
		}
		if isWildcard(address) {
			return fmt.Errorf("nodes cannot connect to peer %d at %q: name its host, and what it listens on with --raft", node, address)
		}
		if _, port, _ := net.SplitHostPort(address); port == "0" && len(c.Peers) == 0 {
			return fmt.Errorf("cluster address %q: other nodes need a fixed port", address)
		}
	}
	return nil
}
