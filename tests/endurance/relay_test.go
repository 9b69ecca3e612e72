package endurance

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"

	"github.com/stela-db/stela/internal/testkit/testport"
)

// A relay forwards the connections to one port of a node, so that the test can cut them.
type relay struct {
	address, target string
	link            atomic.Pointer[context.Context] // ends with a cut
	cut             context.CancelFunc
}

func newRelay(t *testing.T) *relay {
	r := &relay{address: testport.Address(t), target: testport.Address(t)}
	listener, err := net.Listen("tcp", r.address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() }) // Nothing is buffered.
	r.connect(t.Context())
	go func() { // ends with the listener
		for {
			from, err := listener.Accept()
			if err != nil {
				return
			}
			go r.forward(*r.link.Load(), from) // ends with the link
		}
	}()
	return r
}

func (r *relay) connect(ctx context.Context) {
	ctx, r.cut = context.WithCancel(ctx)
	r.link.Store(&ctx)
}

func (r *relay) forward(link context.Context, from net.Conn) {
	defer from.Close()
	to, err := new(net.Dialer).DialContext(link, "tcp", r.target)
	if err != nil {
		return
	}
	defer to.Close()
	link, end := context.WithCancel(link)
	defer end()
	for _, ends := range [][2]net.Conn{{from, to}, {to, from}} {
		go func() { // ends when the connections are closed
			_, _ = io.Copy(ends[0], ends[1]) // Both sides notice a failure.
			end()
		}()
	}
	<-link.Done()
}
