package replication

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"maps"
	"slices"
	"time"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

// A rival is a node of another cluster that has the address of one of this cluster's nodes, or that
// takes this node for one of its own. Clients may then reach both clusters. A node that is the only
// voter needs no other node to acknowledge writes, so it is the one that has to stop.

const (
	// rivalExpiry is how long a rival counts after its last connection. It lets the rival dial a few times.
	rivalExpiry = 6 * transport.MaxRedialBackoff
	// restoredWait is how long a restored node waits for its configured peers.
	restoredWait = 10 * time.Second

	oneCopyOnly = "restore or recover on one node only, and let the others join it with empty directories"
)

type rival struct {
	cluster [16]byte
	seen    time.Time
}

// NoteRestore tells the node that its cluster came from a backup. After a restore by an earlier release,
// its identity looks like that of a node that has lost its disk.
func (n *Node) NoteRestore() { n.wasRestored.Store(true) }

func (n *Node) onRival(node int32, cluster [16]byte) {
	n.mu.Lock()
	n.rivals[node] = rival{cluster, time.Now()}
	n.mu.Unlock()
	if n.hasWaited.Load() {
		if err := n.rivalError(); err != nil {
			n.config.Fatal(err)
		}
	}
}

// currentRivals returns the rivals of the other cluster that has the most, in ascending order.
func (n *Node) currentRivals() (most []int32) {
	n.mu.Lock()
	defer n.mu.Unlock()
	maps.DeleteFunc(n.rivals, func(_ int32, r rival) bool { return time.Since(r.seen) > rivalExpiry })
	byCluster := map[[16]byte][]int32{}
	for _, node := range slices.Sorted(maps.Keys(n.rivals)) {
		cluster := n.rivals[node].cluster
		if byCluster[cluster] = append(byCluster[cluster], node); len(byCluster[cluster]) > len(most) {
			most = byCluster[cluster]
		}
	}
	return most
}

// rivalError returns an error if this node must give way to another cluster. Once it serves, a single
// rival does not stop a node that the operator has restored or recovered, or has told of that rival:
// such a rival has no majority, or fails this check at its own start.
func (n *Node) rivalError() error {
	rivals := n.currentRivals()
	switch {
	case len(rivals) == 0 || !n.isSoleVoter():
		return nil
	case isSoleFounder(n.currentIdentity()) && !n.wasRestored.Load() && !slices.Contains(n.Nodes(), rivals[0]):
		return fmt.Errorf("node %d runs another cluster in which this node is a member, and %s has a cluster of its own: "+
			"if this node had lost its disk, move that directory away and pass --join with the --raft address of node %[1]d; otherwise stop node %[1]d", rivals[0], n.config.Dir)
	case len(rivals) > 1 || !n.hasWaited.Load():
		return n.twoClustersError(rivals)
	}
	return nil
}

func (n *Node) twoClustersError(rivals []int32) error {
	return fmt.Errorf("%s to another cluster than %s, and both clusters could take writes: stop the nodes whose data you give up; %s",
		describeNodes(rivals, "belongs", "belong"), n.config.Dir, oneCopyOnly)
}

// giveWayAt takes an address at which a greeting has found another cluster. It returns an error if that is
// a configured peer and this node is alone. Such a node must stop before it dials its peers, since a
// healthy single node would take it for a rival and stop too. Raft does not run yet, so the files decide.
func (n *Node) giveWayAt(address string) error {
	identity := n.currentIdentity()
	beganAlone := len(identity.members) == 0 || isSoleFounder(identity)
	others := n.otherNodes()
	peer := slices.IndexFunc(others, func(node int32) bool { return n.config.Peers[node] == address })
	if peer < 0 || !beganAlone || slices.ContainsFunc(others, func(node int32) bool { return n.Registry().Find(node).State.Votes() }) {
		return nil
	}
	return n.twoClustersError(others[peer : peer+1])
}

func (n *Node) isSoleVoter() bool {
	in := n.Group(record.Metadata).currentInstance()
	return in != nil && slices.Equal(in.voters(), []transport.Peer{n.self()})
}

// claimPeers delays the first start after a restore. The backup may have been restored on the other
// machines too, and they may be down or cut off. The node therefore serves only once a majority of its
// configured peers belong to its cluster, which can be true of only one restore.
func (n *Node) claimPeers() error {
	if _, err := n.config.FS.Stat(n.config.FS.PathJoin(n.config.Dir, RestoredName)); errors.Is(err, iofs.ErrNotExist) {
		return nil
	}
	others := n.otherNodes()
	if len(others) == 0 {
		if slices.ContainsFunc(n.config.Join, func(address string) bool { return address != n.ownAddress() }) {
			return fmt.Errorf("%s was restored, so it is a new cluster and cannot join one: leave out --join; %s", n.config.Dir, oneCopyOnly)
		}
		return nil
	}
	n.config.Logger.Info("the directory was restored: waiting for the peers, which need empty directories", "nodes", others)
	for start := time.Now(); time.Since(start) < restoredWait && pause(bootstrapRetryInterval, n.ctx.Done()); {
		infos, _ := n.exchangeClusterInfoWithAll(others, bootstrapCallTimeout) // A peer responds only once it has joined.
		joined := len(slices.DeleteFunc(infos, func(info *clusterInfo) bool { return info == nil }))
		if joined+1 > len(n.Nodes())/2 {
			return nil
		}
	}
	return fmt.Errorf("%s was restored, so it is a new cluster, and no majority of --peers has joined it: %s; start them first with the same --peers, or replace --peers by --raft",
		n.config.Dir, oneCopyOnly)
}
