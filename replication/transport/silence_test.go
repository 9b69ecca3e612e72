package transport

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
)

// blackHole is a network that can drop all data on existing connections, like a firewall that has lost its
// state. New connections work.
type blackHole struct {
	mu    sync.Mutex // guards conns
	conns []*droppingConn
}

type droppingConn struct {
	net.Conn
	mu       sync.Mutex // guards lost
	dropping bool
}

func (c *droppingConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dropping {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// install makes an endpoint use this network.
func (h *blackHole) install(e *Endpoint) {
	dial := e.config.Network.Dial
	e.config.Network.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		if err != nil {
			return nil, err
		}
		c := &droppingConn{Conn: conn}
		h.mu.Lock()
		defer h.mu.Unlock()
		h.conns = append(h.conns, c)
		return c, nil
	}
}

// swallow makes the existing connections drop all data from now on.
func (h *blackHole) swallow() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range h.conns {
		c.mu.Lock()
		c.dropping = true
		c.mu.Unlock()
	}
}

// within calls try until it returns nil, and fails if that takes too long.
func within(t *testing.T, atMost time.Duration, try func() error) {
	t.Helper()
	start := time.Now()
	for {
		err := try()
		if err == nil {
			return
		}
		if time.Since(start) > atMost {
			t.Fatalf("not within %v: %v", atMost, err)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func TestHeartbeatReplacesDeadConnection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		pipes := network.NewPipes()
		h := &blackHole{}
		one, two := newEnd(t, pipes, 1, testCluster, h.install), newEnd(t, pipes, 2, testCluster, nil)
		from, to := one.testShard(func(record.Index) []byte { return command("x", 3) }), two.testShard(nil)
		go respondAll(to, func(*raft.AppendEntriesRequest) *raft.AppendEntriesResponse { // ends when the shard is closed
			return &raft.AppendEntriesResponse{Success: true}
		})
		beat := func() error {
			return from.AppendEntries(testPeer(2).ServerID(), "", &raft.AppendEntriesRequest{Term: 3}, new(raft.AppendEntriesResponse))
		}
		within(t, time.Second, beat)
		h.swallow()
		if err := beat(); !errors.Is(err, ErrTimeout) {
			t.Errorf("heartbeat over a dead connection: %v", err)
		}
		within(t, time.Second, beat)
	})
}

func TestCallsReplaceDeadConnection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		pipes := network.NewPipes()
		h := &blackHole{}
		response := func(e *Endpoint) {
			e.Handle(1, false, func(context.Context, Peer, []byte) ([]byte, error) { return []byte("here"), nil })
			e.Handle(2, false, func(ctx context.Context, _ Peer, _ []byte) ([]byte, error) { // slower than any timeout
				<-ctx.Done()
				time.Sleep(100 * time.Millisecond)
				return nil, ctx.Err()
			})
		}
		one := newEnd(t, pipes, 1, testCluster, func(e *Endpoint) {
			h.install(e)
			response(e)
		})
		newEnd(t, pipes, 2, testCluster, response)
		call := func(kind uint8) error {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			_, err := one.Call(ctx, 2, kind, nil)
			return err
		}
		within(t, time.Second, func() error { return call(1) })
		c := one.peerMap()[2].connections[classBulk].current()
		for range 30 {
			if err := call(2); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("call that takes too long: %v", err)
			}
		}
		if one.peerMap()[2].connections[classBulk].current() != c {
			t.Error("a slow response closed the connection")
		}
		time.Sleep(time.Hour) // without a response
		if err := call(2); err == nil || one.peerMap()[2].connections[classBulk].current() != c {
			t.Errorf("an idle connection was closed: %v", err)
		}
		h.swallow()
		within(t, maxSilence+5*time.Second, func() error { return call(1) })
		if one.peerMap()[2].connections[classBulk].current() == c {
			t.Error("the connection was not replaced")
		}
	})
}
