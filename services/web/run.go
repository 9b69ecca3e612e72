package web

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"
)

// closeTimeout is how long Run waits for the last requests.
const closeTimeout = 5 * time.Second

// Run serves at an address until ctx ends, and then closes the server. A nil listen means TCP.
func (s *Server) Run(ctx context.Context, address string, listen func(address string) (net.Listener, error)) error {
	if listen == nil {
		listen = func(address string) (net.Listener, error) { return net.Listen("tcp", address) }
	}
	listener, err := listen(address)
	if err != nil {
		return fmt.Errorf("listen on %s: %w", address, err)
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(listener) }() // ends with Close below
	select {
	case err := <-served:
		return err
	case <-ctx.Done():
	}
	closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	return errors.Join(s.Close(closing), <-served)
}
