package bench

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/sleep"
)

// maxChunksUnderWay bounds the memory of one direction of a connection, as a TCP window would.
const maxChunksUnderWay = 1024

// A geography puts the nodes of a cluster into regions, and delays the traffic between those. Clients
// connect to the nodes directly. A nil geography has no regions.
type geography struct {
	regions   []string // of node 1, node 2 and so on
	roundTrip time.Duration

	ctx    context.Context // ends at close
	cancel context.CancelFunc
	relays sync.WaitGroup
}

func newGeography(regions []string, roundTrip time.Duration) *geography {
	g := &geography{regions: regions, roundTrip: roundTrip}
	g.ctx, g.cancel = context.WithCancel(context.Background())
	return g
}

// close ends all relays and their connections.
func (g *geography) close() {
	if g != nil {
		g.cancel()
		g.relays.Wait()
	}
}

// route returns the address at which one node reaches another that listens at target.
func (g *geography) route(from, to int, target string) (string, error) {
	if g == nil || g.roundTrip == 0 || g.regions[from-1] == g.regions[to-1] {
		return target, nil
	}
	return g.relay(target)
}

// relay returns a new address that leads to target, half a round trip later in each direction.
func (g *geography) relay(target string) (string, error) {
	listener, err := net.Listen("tcp", host+":0")
	if err != nil {
		return "", fmt.Errorf("start a relay: %w", err)
	}
	context.AfterFunc(g.ctx, func() { listener.Close() })
	g.relays.Go(func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			g.relays.Go(func() { g.connect(near, target) })
		}
	})
	return listener.Addr().String(), nil
}

// connect carries a connection until either side closes it.
func (g *geography) connect(near net.Conn, target string) {
	defer near.Close()
	ctx, hangUp := context.WithCancel(g.ctx)
	defer hangUp()
	far, err := new(net.Dialer).DialContext(ctx, "tcp", target)
	if err != nil {
		return // The node is not running, and its peer sees a closed connection.
	}
	defer far.Close()
	for _, ends := range [][2]net.Conn{{near, far}, {far, near}} {
		underWay := make(chan chunk, maxChunksUnderWay)
		g.relays.Go(func() { receiveChunks(ctx, ends[0], underWay, g.roundTrip/2) })
		g.relays.Go(func() {
			defer hangUp()
			deliverChunks(ctx, underWay, ends[1])
		})
	}
	<-ctx.Done()
}

// A chunk is what one read has returned, and the time at which it arrives at the other end.
type chunk struct {
	data []byte
	due  time.Time
}

func receiveChunks(ctx context.Context, from net.Conn, underWay chan<- chunk, delay time.Duration) {
	defer close(underWay)
	for buffer := make([]byte, 64<<10); ; {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		select {
		case underWay <- chunk{bytes.Clone(buffer[:n]), time.Now().Add(delay)}:
		case <-ctx.Done():
			return
		}
	}
}

func deliverChunks(ctx context.Context, underWay <-chan chunk, to net.Conn) {
	for c := range underWay {
		if sleep.For(ctx, time.Until(c.due)) != nil {
			return
		}
		if _, err := to.Write(c.data); err != nil {
			return
		}
	}
}
