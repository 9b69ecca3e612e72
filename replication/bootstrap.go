package replication

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

const (
	bootstrapRetryInterval = 100 * time.Millisecond
	bootstrapCallTimeout   = 2 * time.Second
	joinTimeout            = 10 * time.Second
	bootstrapLogInterval   = 10 * time.Second
)

// clusterInfo is what nodes tell each other about the cluster they belong to, if any. Encoding:
//
//	0 cluster [16]   16 data shards u32   20 member count u32, members   then peer count u32, peers i32 each
type clusterInfo struct {
	cluster    [16]byte // zero if the node belongs to no cluster yet
	dataShards int
	members    []transport.Peer // the nodes that formed the cluster
	peers      []int32          // configured peers in ascending order, including the node itself
}

func (info *clusterInfo) isFormed() bool { return info.cluster != [16]byte{} }

func (info *clusterInfo) bytes() []byte {
	b := append([]byte(nil), info.cluster[:]...)
	b = binary.LittleEndian.AppendUint32(b, uint32(info.dataShards))
	b = appendMembers(b, info.members)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(info.peers)))
	for _, p := range info.peers {
		b = binary.LittleEndian.AppendUint32(b, uint32(p))
	}
	return b
}

func parseClusterInfo(b []byte) (*clusterInfo, error) {
	if len(b) < 20 {
		return nil, fmt.Errorf("cluster information of %d bytes: %w", len(b), record.ErrCorrupt)
	}
	info := &clusterInfo{cluster: [16]byte(b[:16]), dataShards: int(binary.LittleEndian.Uint32(b[16:]))}
	members, rest, err := parseMembers(b[20:])
	if err != nil {
		return nil, err
	}
	info.members = members
	if len(rest) < 4 || uint64(len(rest)-4) != 4*uint64(binary.LittleEndian.Uint32(rest)) {
		return nil, fmt.Errorf("cluster information with %d bytes of peers: %w", len(rest), record.ErrCorrupt)
	}
	for rest = rest[4:]; len(rest) > 0; rest = rest[4:] {
		info.peers = append(info.peers, int32(binary.LittleEndian.Uint32(rest)))
	}
	if info.isFormed() && (info.dataShards < 1 || info.dataShards > MaxDataShards) {
		return nil, fmt.Errorf("cluster with %d data shards: %w", info.dataShards, record.ErrCorrupt)
	}
	return info, nil
}

// clusterInfo returns this node's information for other nodes.
func (d *Discovery) clusterInfo() *clusterInfo {
	identity := d.identity()
	return &clusterInfo{identity.Cluster, identity.DataShards, identity.members, d.roster.Nodes()}
}

// handleClusterInfo returns this node's cluster information. If the caller belongs to a cluster and this node
// does not, this node joins it first.
func (d *Discovery) handleClusterInfo(ctx context.Context, from transport.Peer, request []byte) ([]byte, error) {
	remote, err := parseClusterInfo(request)
	if err != nil {
		return nil, err
	}
	if remote.isFormed() {
		if err := d.joinCluster(ctx, remote, from.Node); err != nil {
			return nil, err
		}
	}
	return d.clusterInfo().bytes(), nil
}

// exchangeClusterInfo sends this node's cluster information to a peer and returns the peer's.
func (d *Discovery) exchangeClusterInfo(node int32, timeout time.Duration) (*clusterInfo, error) {
	ctx, cancel := context.WithTimeout(d.ctx, timeout)
	defer cancel()
	b, err := d.endpoint.Call(ctx, node, kinds.CallClusterInfo, d.clusterInfo().bytes())
	if err != nil {
		return nil, err
	}
	return parseClusterInfo(b)
}

// exchangeClusterInfoWithAll exchanges cluster information with peers in parallel. The result is nil for
// peers that did not answer.
func (d *Discovery) exchangeClusterInfoWithAll(others []int32, timeout time.Duration) ([]*clusterInfo, []error) {
	infos, errs := make([]*clusterInfo, len(others)), make([]error, len(others))
	var all sync.WaitGroup
	for i, node := range others {
		all.Go(func() { infos[i], errs[i] = d.exchangeClusterInfo(node, timeout) })
	}
	all.Wait()
	return infos, errs
}

// runBootstrap polls the peers until this node belongs to a cluster. It joins the cluster of any peer that
// has one. If no peer has one, all have answered, and this node has the lowest number, it forms a new
// cluster.
func (d *Discovery) runBootstrap() {
	var loggedAt time.Time
	for d.ctx.Err() == nil && !d.identity().isFormed() {
		reason := d.tryBootstrap()
		if reason != nil && time.Since(loggedAt) > bootstrapLogInterval && d.ctx.Err() == nil {
			d.logger.Info("no cluster yet", "reason", reason)
			loggedAt = time.Now()
		}
		timer := time.NewTimer(bootstrapRetryInterval)
		select {
		case <-timer.C:
		case <-d.changed: // a peer has connected
			timer.Stop()
		case <-d.ctx.Done():
			timer.Stop()
		}
	}
}

// tryBootstrap returns the reason why there is no cluster yet, or nil.
func (d *Discovery) tryBootstrap() error {
	others := d.roster.otherNodes()
	infos, errs := d.exchangeClusterInfoWithAll(others, bootstrapCallTimeout)
	for i, info := range infos {
		if info != nil && info.isFormed() {
			return d.joinCluster(d.ctx, info, others[i])
		}
	}
	if d.roster.isJoining() {
		return errors.New("waiting for a node of the cluster")
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("waiting for all peers (if the cluster has other nodes by now, pass --join): %w", err)
	}
	self := d.clusterInfo()
	for i, info := range infos {
		if !slices.Equal(info.peers, self.peers) {
			return fmt.Errorf("node %d is configured with the peers %v, this node with %v", others[i], info.peers, self.peers)
		}
	}
	if d.self.Node != self.peers[0] {
		return fmt.Errorf("waiting for node %d to form the cluster", self.peers[0])
	}
	if node := d.rivalWatch.stranger.Swap(0); node != 0 { // All configured peers have lost their disks, and a node that joined has not.
		pause(strangerWait, d.ctx.Done())
		return fmt.Errorf("node %d runs a cluster in which this node is a member: pass --join with its --raft address, or stop it", node)
	}
	var members []transport.Peer
	for _, p := range d.endpoint.Peers() {
		if p.Incarnation == [16]byte{} {
			return fmt.Errorf("node %d has not reported its identity", p.Node)
		}
		members = append(members, p.Peer)
	}
	return d.createCluster(members)
}

// newClusterID returns a random version 4 UUID.
func newClusterID() (id [16]byte, err error) {
	if _, err := rand.Read(id[:]); err != nil {
		return id, fmt.Errorf("generate a cluster ID: %w", err)
	}
	id[6], id[8] = id[6]&0x0f|0x40, id[8]&0x3f|0x80
	return id, nil
}

// createCluster forms a cluster of this node and the given others.
func (d *Discovery) createCluster(others []transport.Peer) error {
	id, err := newClusterID()
	if err != nil {
		return err
	}
	info := &clusterInfo{cluster: id, dataShards: d.dataShards, members: append([]transport.Peer{d.self}, others...)}
	if err := d.joinCluster(d.ctx, info, d.self.Node); err != nil {
		return err
	}
	if len(others) > 0 {
		d.electInitialLeaders(info)
	}
	return nil
}

// electInitialLeaders announces the new cluster to the other members, and starts one election per shard. If the
// leaders are always spread, the members take turns.
func (d *Discovery) electInitialLeaders(info *clusterInfo) {
	_, errs := d.exchangeClusterInfoWithAll(d.roster.otherNodes(), joinTimeout)
	for _, err := range errs {
		if err != nil {
			d.logger.Info("a node has not joined the new cluster yet", "error", err)
		}
	}
	for _, g := range d.groups.allGroups() {
		in := g.currentInstance()
		if in == nil {
			continue
		}
		candidate := info.members[(max(int(g.number), 1)-1)%len(info.members)]
		if d.gathersLeaders {
			candidate = d.self
		}
		if candidate == d.self {
			in.startElection()
			continue
		}
		d.spawn(func() {
			id := candidate.ServerID()
			if err := in.transport.TimeoutNow(id, raft.ServerAddress(id), &raft.TimeoutNowRequest{}, &raft.TimeoutNowResponse{}); err != nil {
				g.logger.Debug("cannot ask the first leader to start an election", "node", candidate.Node, "error", err)
			}
		})
	}
}

// joinCluster makes this node a part of the cluster that another node, or this one, has described.
func (d *Discovery) joinCluster(ctx context.Context, info *clusterInfo, from int32) error {
	if !d.identity().isFormed() && !slices.Contains(info.members, d.self) {
		if err := d.checkOwnSafeguards(ctx, from); err != nil {
			return err
		}
	}
	return d.enter(ctx, info, from)
}
