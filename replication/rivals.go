package replication

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/replication/transport"
)

// A rival is a node of another cluster that has the address of one of this cluster's nodes, or that
// takes this node for one of its own. Clients may then reach both clusters. A node that is the only
// voter needs no other node to acknowledge writes, so it is the one that has to stop, unless its
// cluster has taken over from the other one (fence.go).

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

// A rivalWatch keeps a node from taking writes beside another cluster that clients may mistake for its
// own. It knows the rivals and the strangers that the transport has reported.
type rivalWatch struct {
	*host
	roster   *Roster
	metadata func() *raftInstance // nil while the metadata's Raft does not run

	// hasWaited is set once awaitStrangers has returned. Until then a report makes Start fail, and
	// afterwards it is fatal.
	hasWaited   atomic.Bool
	wasRestored atomic.Bool  // set by NoteRestore
	stranger    atomic.Int32 // the last one; 0 for none

	mu           sync.Mutex      // guards the fields below
	rivals       map[int32]rival // may include expired ones
	foreignPeers map[int32]bool  // the voters that belong to another cluster according to their last connection
}

func newRivalWatch(h *host, roster *Roster, metadata func() *raftInstance) *rivalWatch {
	return &rivalWatch{host: h, roster: roster, metadata: metadata, rivals: map[int32]rival{}, foreignPeers: map[int32]bool{}}
}

// NoteRestore tells the node that its cluster came from a backup. After a restore by an earlier release,
// its identity looks like that of a node that has lost its disk.
func (d *Discovery) NoteRestore() { d.rivalWatch.wasRestored.Store(true) }

func (w *rivalWatch) onRival(node int32, cluster [16]byte) {
	w.mu.Lock()
	w.rivals[node] = rival{cluster, time.Now()}
	w.mu.Unlock()
	if w.hasWaited.Load() {
		if err := w.rivalError(); err != nil {
			w.exit(err)
		}
	}
}

// onForeignPeer is called by the transport when a node belongs to another cluster. If most nodes do, this
// node has the wrong data directory.
func (w *rivalWatch) onForeignPeer(node int32, cluster [16]byte) {
	votes := w.roster.Registry().State(node).Votes()
	if votes || w.roster.IsConfigured(node) { // The address of an abandoned joiner may be put to any use.
		w.onRival(node, cluster)
	}
	if !votes || !w.hasWaited.Load() || w.isSoleVoter() || w.roster.hasSuperseded(cluster) {
		return
	}
	w.mu.Lock()
	w.foreignPeers[node] = true
	count := len(w.foreignPeers)
	w.mu.Unlock()
	own := w.identity().Cluster
	switch total := len(w.roster.Voters()); {
	case total == 2:
		w.fatal(fmt.Errorf("data directory %s belongs to cluster %x, and node %d to cluster %x: if one of the two has lost its directory, restart that one with --join and an empty one",
			w.dir, own, node, cluster))
	case count > total/2:
		w.fatal(fmt.Errorf("data directory %s belongs to cluster %x, the other nodes to cluster %x: use a data directory of that cluster or an empty one",
			w.dir, own, cluster))
	}
}

// forget is called when a node has connected as a member of this cluster.
func (w *rivalWatch) forget(node int32) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.foreignPeers, node)
	delete(w.rivals, node)
}

// currentRivals returns the rivals of the other cluster that has the most, in ascending order.
// withSuperseded includes the nodes of superseded clusters, which keep running if their release knows no fence.
func (w *rivalWatch) currentRivals(withSuperseded bool) (most []int32) {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.rivals, func(_ int32, r rival) bool { return time.Since(r.seen) > rivalExpiry })
	byCluster := map[[16]byte][]int32{}
	for _, node := range slices.Sorted(maps.Keys(w.rivals)) {
		cluster := w.rivals[node].cluster
		if !withSuperseded && w.roster.hasSuperseded(cluster) {
			continue
		}
		if byCluster[cluster] = append(byCluster[cluster], node); len(byCluster[cluster]) > len(most) {
			most = byCluster[cluster]
		}
	}
	return most
}

// rivalError returns an error if this node must give way to another cluster. Once it serves, a single
// rival does not stop a node that the operator has restored or recovered, or whose members include that rival:
// such a rival has no majority, or fails this check at its own start.
func (w *rivalWatch) rivalError() error {
	rivals := w.currentRivals(false)
	switch {
	case len(rivals) == 0 || !w.isSoleVoter():
		return nil
	case isSoleFounder(w.identity()) && !w.wasRestored.Load() && !slices.Contains(w.roster.Nodes(), rivals[0]):
		return fmt.Errorf("node %d runs another cluster in which this node is a member, and %s has a cluster of its own: "+
			"if this node had lost its disk, move that directory away and pass --join with the --raft address of node %[1]d; otherwise stop node %[1]d", rivals[0], w.dir)
	case len(rivals) > 1 || !w.hasWaited.Load():
		return w.twoClustersError(rivals)
	}
	return nil
}

func (w *rivalWatch) twoClustersError(rivals []int32) error {
	return fmt.Errorf("%s to another cluster than %s, and both clusters could take writes: stop the nodes whose data you give up, "+
		"or recover this node with --take-over, which stops those of its former cluster; %s",
		describeNodes(rivals, "belongs", "belong"), w.dir, oneCopyOnly)
}

// giveWayAt takes an address at which a greeting has found another cluster. It returns an error if that is
// a configured peer and this node is alone. Such a node must stop before it dials its peers, since a
// healthy single node would take it for a rival and stop too. Raft does not run yet, so the files decide.
func (w *rivalWatch) giveWayAt(address string) error {
	identity := w.identity()
	beganAlone := len(identity.members) == 0 || isSoleFounder(identity)
	others := w.roster.otherNodes()
	peer := slices.IndexFunc(others, func(node int32) bool { return w.roster.configured[node] == address })
	if peer < 0 || !beganAlone || slices.ContainsFunc(others, func(node int32) bool { return w.roster.Registry().Find(node).State.Votes() }) {
		return nil
	}
	return w.twoClustersError(others[peer : peer+1])
}

func (w *rivalWatch) isSoleVoter() bool {
	in := w.metadata()
	return in != nil && slices.Equal(in.voters(), []transport.Peer{w.self})
}

// claimPeers delays the first start after a restore. The backup may have been restored on the other
// machines too, and they may be down or cut off. The node therefore serves only once a majority of its
// configured peers belong to its cluster, which can be true of only one restore.
func (d *Discovery) claimPeers() error {
	if _, err := d.fs.Stat(d.fs.PathJoin(d.dir, RestoredName)); errors.Is(err, iofs.ErrNotExist) {
		return nil
	}
	others := d.roster.otherNodes()
	if len(others) == 0 {
		if slices.ContainsFunc(d.roster.joinAt, func(address string) bool { return address != d.roster.ownAddress() }) {
			return fmt.Errorf("%s was restored, so it is a new cluster and cannot join one: leave out --join; %s", d.dir, oneCopyOnly)
		}
		return nil
	}
	d.logger.Info("the directory was restored: waiting for the peers, which need empty directories", "nodes", others)
	for start := time.Now(); time.Since(start) < restoredWait && pause(bootstrapRetryInterval, d.ctx.Done()); {
		infos, _ := d.exchangeClusterInfoWithAll(others, bootstrapCallTimeout) // A peer responds only once it has joined.
		joined := len(slices.DeleteFunc(infos, func(info *clusterInfo) bool { return info == nil }))
		if joined+1 > len(d.roster.Nodes())/2 {
			return nil
		}
	}
	return fmt.Errorf("%s was restored, so it is a new cluster, and no majority of --peers has joined it: %s; start them first with the same --peers, or replace --peers by --raft",
		d.dir, oneCopyOnly)
}
