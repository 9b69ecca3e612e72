// Package network abstracts the network, so that nodes use TCP, and simulations use connections in memory
// (Pipes) that work in virtual time and can fail.
package network

import (
	"context"
	"fmt"
	"net"
)

// A Network opens listeners and connections. Addresses are "host:port".
type Network struct {
	// Listen opens a listener; port 0 picks a free one.
	Listen func(address string) (net.Listener, error)
	// Dial connects. It fails when ctx ends.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Resolve waits for the lookup of the name in an address, which may take longer than a caller would wait
	// for Dial. Nil: the network needs no lookups.
	Resolve func(ctx context.Context, address string) error
	// VerifyPeer returns an error unless node is at the other end of a connection between nodes. Nil: nothing proves it.
	VerifyPeer func(conn net.Conn, node int32) error
}

// TCP returns the operating system's network.
func TCP() Network {
	var dialer Dialer
	return Network{
		Listen: func(address string) (net.Listener, error) {
			listener, err := net.Listen("tcp", address)
			if err != nil {
				return nil, fmt.Errorf("listen on %s: %w", address, err)
			}
			return listener, nil
		},
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := dialer.DialContext(ctx, "tcp", address)
			if err != nil {
				return nil, fmt.Errorf("connect to %s: %w", address, err)
			}
			return conn, nil
		},
		Resolve: dialer.Resolve,
	}
}
