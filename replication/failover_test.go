package replication

import (
	"context"
	"fmt"
	"net"
	"sync"
	"syscall"
	"testing"
	"time"
)

// A tunnel carries the connections that some nodes open. Once it has ended, their dials are refused.
type tunnel struct {
	mu    sync.Mutex // guards the fields below
	conns []net.Conn
	ended bool
}

func (u *tunnel) carry(config *Config) {
	dial := config.Network.Dial
	config.Network.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		if err != nil {
			return nil, err
		}
		u.mu.Lock()
		defer u.mu.Unlock()
		if u.ended {
			_ = conn.Close()
			return nil, syscall.ECONNREFUSED
		}
		u.conns = append(u.conns, conn)
		return conn, nil
	}
}

func (u *tunnel) end() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.ended = true
	for _, conn := range u.conns {
		_ = conn.Close()
	}
}

func TestRefusedMinorityStartsNoElection(t *testing.T) {
	for _, test := range []struct{ nodes, atHome int32 }{{3, 2}, {5, 4}, {5, 3}} {
		t.Run(fmt.Sprint(test), func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				var link tunnel
				c := newCluster(t, int(test.nodes), func(config *Config) {
					if config.Node > test.atHome {
						link.carry(config)
					}
				})
				c.prefer(1)
				c.startAll()
				c.agree(1, c.fill(1, "before", 3, nil))
				c.awaitLeaders(1)
				pass(time.Second)
				g := c.nodes[1].node.Group(1)
				before := g.Leader()
				link.end()
				pass(10 * time.Second)
				if now := g.Leader(); now != before {
					t.Errorf("the leadership was %+v, and is %+v", before, now)
				}
			})
		})
	}
}

func TestDeadLeaderIsReplacedWithoutATimeout(t *testing.T) {
	for _, nodes := range []int{3, 5} {
		inBubble(t, func(t *testing.T) {
			const heartbeat = 5 * time.Second
			c := newCluster(t, nodes, func(config *Config) { config.HeartbeatTimeout = heartbeat })
			c.pipes.SetLatency(10 * time.Millisecond)
			c.startAll()
			c.agree(1, c.fill(1, "before", 3, nil))
			pass(heartbeat)
			old := c.leader(1)
			old.disconnected.Store(true)
			c.pipes.Crash(fmt.Sprint("node", old.number))
			eventually(t, "another leader", heartbeat/5, func() error {
				if leader := c.nodes[old.number%3+1].node.Group(1).Leader().Node; leader < 0 || leader == old.number {
					return fmt.Errorf("the leader is %d", leader)
				}
				return nil
			})
		})
	}
}
