package replication

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/replication/transport"
)

// pausedNetwork holds back incoming requests and responses of a host until resume is called, as if its
// process were suspended and the data remained in the connections' buffers.
type pausedNetwork struct {
	mu            sync.Mutex    // guards the channels
	responsesRead chan struct{} // closed while responses to the host's requests are read
	requests      chan struct{} // closed while requests to the host are read
}

func newPausedNetwork() *pausedNetwork {
	p := &pausedNetwork{responsesRead: make(chan struct{}), requests: make(chan struct{})}
	close(p.responsesRead)
	close(p.requests)
	return p
}

func (p *pausedNetwork) pause() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.responsesRead, p.requests = make(chan struct{}), make(chan struct{})
}

func (p *pausedNetwork) wrap(n network.Network) network.Network {
	listen, dial := n.Listen, n.Dial
	n.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		c, err := dial(ctx, address)
		if err != nil {
			return nil, err
		}
		return &pausedConn{c, func() chan struct{} { p.mu.Lock(); defer p.mu.Unlock(); return p.responsesRead }}, nil
	}
	n.Listen = func(address string) (net.Listener, error) {
		l, err := listen(address)
		if err != nil {
			return nil, err
		}
		return &pausedListener{l, func() chan struct{} { p.mu.Lock(); defer p.mu.Unlock(); return p.requests }}, nil
	}
	return n
}

type pausedListener struct {
	net.Listener
	open func() chan struct{}
}

func (l *pausedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &pausedConn{c, l.open}, nil
}

type pausedConn struct {
	net.Conn
	open func() chan struct{}
}

func (c *pausedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	<-c.open()
	return n, err
}

// TestDeposedLeaderCannotVerify suspends a leader until another one is elected. It then reads responses to
// its old heartbeats first, which do not prove anything about the present.
func TestDeposedLeaderCannotVerify(t *testing.T) {
	for after := time.Duration(0); after < 130*time.Millisecond; after += 10 * time.Millisecond { // between two heartbeats
		inBubble(t, func(t *testing.T) {
			networks := map[int32]*pausedNetwork{}
			c := newCluster(t, 3, func(config *Config) {
				p := newPausedNetwork()
				networks[config.Node] = p
				config.Network = p.wrap(config.Network)
			})
			c.startAll()
			c.fill(1, "before", 3, nil)
			old := c.leader(1)
			g := old.node.Group(1)
			if err := g.VerifyLeader(t.Context()); err != nil {
				t.Fatalf("a leader that leads: %v", err)
			}
			pass(after)
			paused := networks[old.number]
			paused.pause()
			pass(130 * time.Millisecond) // its heartbeats are answered in the meantime
			next := c.nodes[old.number%3+1]
			next.node.Group(1).currentInstance().startElection()
			eventually(t, "a successor", 100*time.Millisecond, func() error {
				if !next.node.Group(1).Leader().Local {
					return errors.New("not yet")
				}
				return nil
			})
			if err := next.propose(1, "after"); err != nil {
				t.Fatal(err)
			}
			verified := make(chan error, 1)
			go func() { verified <- g.VerifyLeader(t.Context()) }()
			pass(time.Millisecond)
			if g.currentInstance().raft.State() != raft.Leader {
				t.Fatal("the old leader knows already")
			}
			close(paused.responsesRead)
			if err := <-verified; err == nil {
				t.Error("a deposed leader was confirmed")
			}
			close(paused.requests)
		})
	}
}

// TestOnlyVotersVerify checks that a non-voter does not confirm a leader.
func TestOnlyVotersVerify(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		c.fill(1, "before", 3, nil)
		leader := c.leader(1)
		g, next, other := leader.node.Group(1), c.nodes[leader.number%3+1], c.nodes[(leader.number+1)%3+1]
		in := g.currentInstance()
		// Make the other node a non-voter, as before it has caught up.
		id := other.node.self().ServerID()
		if err := in.raft.DemoteVoter(id, 0, 0).Error(); err != nil {
			t.Fatal(err)
		}
		c.pipes.Block(fmt.Sprintf("node%d", leader.number), fmt.Sprintf("node%d", next.number))
		c.pipes.Block(fmt.Sprintf("node%d", next.number), fmt.Sprintf("node%d", leader.number))
		if err := g.VerifyLeader(t.Context()); err == nil {
			t.Error("a node without a vote has confirmed the leader")
		}
	})
}

// TestTermQuestion sends invalid queries and queries about unknown shards.
func TestTermQuestion(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newCluster(t, 2, nil)
		c.startAll()
		c.leader(1)
		ask := func(request []byte) ([]byte, error) {
			return c.nodes[1].node.endpoint.CallControl(t.Context(), c.nodes[2].node.self(), kinds.CallTerm, request)
		}
		for _, garbage := range [][]byte{nil, {1}, make([]byte, 5)} {
			if b, err := ask(garbage); err == nil || errors.Is(err, transport.ErrNoCall) {
				t.Errorf("%x answers %x, %v", garbage, b, err)
			}
		}
		if b, err := ask([]byte{200, 0, 0, 0}); err != nil || string(b) != string(make([]byte, 8)) {
			t.Errorf("a shard that there is not: %x, %v", b, err)
		}
		if len(c.nodes[2].node.allGroups()) > 2 {
			t.Error("a question made a group")
		}
	})
}
