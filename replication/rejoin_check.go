package replication

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/replication/transport"
)

const (
	// voteCheckTimeout limits each attempt to find leaders among the other nodes.
	voteCheckTimeout  = 5 * time.Second
	voteCheckInterval = 200 * time.Millisecond
	// stableLeaderTimeouts is how long the other nodes must have leaders, in heartbeat timeouts. A leader
	// that has just lost its majority does not know it yet.
	stableLeaderTimeouts = 3
)

// VoteNeededError reports that a cluster node's log is damaged or incomplete and that the other nodes have no
// majority without its vote. The node has not rejoined, and nothing was changed.
type VoteNeededError struct {
	Cause      error
	WaitingFor string // the missing nodes
}

// Error implements error.
func (e *VoteNeededError) Error() string {
	return fmt.Sprintf("%s; the other nodes have no majority without this node's vote, not rejoining yet: %s", e.Cause, e.WaitingFor)
}

// Unwrap returns the damage.
func (e *VoteNeededError) Unwrap() error { return e.Cause }

// awaitOtherLeaders waits until every shard has a leader on another node, while this node is not running. It
// returns "", or a description of the nodes that are missing.
func awaitOtherLeaders(config *Config, identity *identityFile) (waiting string) {
	network := config.Network
	network.Listen = func(string) (net.Listener, error) { return &blockedListener{closed: make(chan struct{})}, nil }
	heartbeat := config.HeartbeatTimeout
	if heartbeat == 0 {
		heartbeat = defaultHeartbeat
	}
	endpoint := transport.New(transport.Config{
		Self: identity.peer(), Peers: config.Peers, Listen: config.Listen, Network: network, Pool: config.Pool, Logger: config.Logger, Timeout: max(2*heartbeat, defaultHeartbeat),
	}, identity.Cluster)
	defer func() { _ = endpoint.Close() }()
	if err := endpoint.Start(); err != nil {
		return err.Error()
	}
	return awaitStableLeaders(context.Background(), endpoint, heartbeat)
}

// awaitStableLeaders waits until every shard has had a leader on another node for a while. It returns "", or a
// description of the nodes that are missing. A shard that is not running on this node then has a majority without it.
func awaitStableLeaders(ctx context.Context, endpoint *transport.Endpoint, heartbeat time.Duration) (waiting string) {
	ctx, cancel := context.WithTimeout(ctx, stretch(voteCheckTimeout, heartbeat))
	defer cancel()
	var since time.Time
	for {
		hasLeaders, silent := queryOtherLeaders(ctx, endpoint)
		switch {
		case !hasLeaders:
			since = time.Time{}
		case since.IsZero():
			since = time.Now()
		case time.Since(since) >= stableLeaderTimeouts*heartbeat:
			return ""
		}
		if !pause(voteCheckInterval, ctx.Done()) {
			switch {
			case hasLeaders:
				return "the other nodes have only just elected their leaders"
			case len(silent) > 0:
				return describeNodes(silent, "does not answer: start it", "do not answer: start them")
			}
			return "all other nodes respond but have no leader"
		}
	}
}

// queryOtherLeaders asks the other nodes whether every shard has a leader, and returns the nodes that do not
// respond.
func queryOtherLeaders(ctx context.Context, endpoint *transport.Endpoint) (hasLeaders bool, silent []int32) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	var mu sync.Mutex // guards hasLeaders and silent
	var calls sync.WaitGroup
	for _, peer := range endpoint.Peers() {
		calls.Go(func() {
			response, err := endpoint.Call(ctx, peer.Node, kinds.CallHasLeader, nil)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				silent = append(silent, peer.Node)
				return
			}
			hasLeaders = hasLeaders || len(response) == 1 && response[0] == 1
		})
	}
	calls.Wait()
	return hasLeaders, silent
}

// handleHasLeader returns 1 if every shard has a leader that is not the calling node, and 0 otherwise. See also caughtUp.
func (n *Node) handleHasLeader(_ context.Context, from transport.Peer, request []byte) ([]byte, error) {
	shards := n.Shards()
	for _, g := range n.allGroups() {
		if leader := g.Leader().Node; leader < 0 || leader == from.Node {
			return []byte{0}, nil
		}
	}
	if shards == 0 || len(n.allGroups()) <= shards {
		return []byte{0}, nil
	}
	if bytes.Equal(request, caughtUp) && n.isCaughtUp() {
		return caughtUp, nil
	}
	return []byte{1}, nil
}

// blockedListener accepts no connections. The node only sends requests, so that other nodes do not consider
// it available.
type blockedListener struct {
	once   sync.Once
	closed chan struct{}
}

func (l *blockedListener) Accept() (net.Conn, error) {
	<-l.closed
	return nil, net.ErrClosed
}

func (l *blockedListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *blockedListener) Addr() net.Addr { return &net.TCPAddr{} }
