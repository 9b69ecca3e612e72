package replication

import (
	"net"
	"testing"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

// The other founders can announce the cluster as soon as a node listens, which is before its Start has returned.
func TestClusterFormedDuringStartRunsEachShardOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		first, opened := c.nodes[1], map[record.Shard]int{}
		c.adjust = func(config *Config) {
			listen := config.Network.Listen
			config.Network.Listen = func(address string) (net.Listener, error) {
				n := first.node
				n.machines = func(shard record.Shard) StateMachine {
					opened[shard]++
					return first.disk.machine(shard)
				}
				founders := []transport.Peer{n.self(), {Node: 2, Incarnation: [16]byte{2}}, {Node: 3, Incarnation: [16]byte{3}}}
				if err := n.enterCluster(t.Context(), &clusterInfo{cluster: [16]byte{1}, dataShards: 1, members: founders}, 2); err != nil {
					return nil, err
				}
				return listen(address)
			}
		}
		first.start()
		if opened[record.Metadata] != 1 || opened[1] != 1 {
			t.Errorf("the shards were opened this often: %v", opened)
		}
	})
}
