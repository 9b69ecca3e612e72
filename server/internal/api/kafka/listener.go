package kafka

import (
	"errors"
	"fmt"
	"net"
	"strconv"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// A Listener is an address on which a node accepts Kafka clients.
type Listener struct {
	// Name identifies the listener. Clients get the addresses of all brokers for the listener with the name
	// of the one to which they are connected.
	Name string
	// Bind is the host:port to listen on; port 0 picks a free one.
	Bind string
	// Advertised is the host:port for clients; empty: Bind. Without a port, or with port 0, it has the port
	// of Bind.
	Advertised string
}

// A BoundListener is a Listener that is listening.
type BoundListener struct {
	net.Listener
	// Advertised is what the broker registers. With an empty Host, each client is told the address to which
	// it has connected.
	Advertised meta.Listener
}

// Listen opens all listeners, or none when one fails. It is separate from NewServer because the broker, which
// NewServer needs, has to know the ports.
func Listen(network network.Network, listeners []Listener) ([]BoundListener, error) {
	var bound []BoundListener
	fail := func(err error) ([]BoundListener, error) {
		for _, b := range bound {
			err = errors.Join(err, b.Close())
		}
		return nil, err
	}
	names := map[string]bool{}
	for _, l := range listeners {
		if names[l.Name] {
			return fail(fmt.Errorf("duplicate kafka listener %q", l.Name))
		}
		names[l.Name] = true
		accepting, err := network.Listen(l.Bind)
		if err != nil {
			return fail(fmt.Errorf("kafka listener %q: %w", l.Name, err))
		}
		bound = append(bound, BoundListener{Listener: accepting})
		if bound[len(bound)-1].Advertised, err = advertisedListener(l, accepting.Addr()); err != nil {
			return fail(err)
		}
	}
	return bound, nil
}

// Advertise changes the address that the clients of the first listener are told for this node. The cluster's
// metadata keeps the earlier one, so this suits only a single node.
func (s *Server) Advertise(host string, port int32) {
	s.readvertised.Store(&meta.Listener{Name: s.config.Listeners[0].Advertised.Name, Host: host, Port: port})
}

// advertisedListener returns what clients are told about l, which listens on address.
func advertisedListener(l Listener, address net.Addr) (meta.Listener, error) {
	host, port, err := splitAddress(l.Bind)
	if err != nil {
		return meta.Listener{}, fmt.Errorf("kafka listener %q: bind address: %w", l.Name, err)
	}
	if _, boundPort, err := splitAddress(address.String()); err == nil && boundPort != 0 {
		port = boundPort
	}
	if l.Advertised != "" {
		advertisedHost, advertisedPort, err := splitAddress(l.Advertised)
		if err != nil {
			return meta.Listener{}, fmt.Errorf("kafka listener %q: advertised address: %w", l.Name, err)
		}
		host = advertisedHost
		if advertisedPort != 0 {
			port = advertisedPort
		}
	} else if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		host = ""
	}
	return meta.Listener{Name: l.Name, Host: host, Port: port}, nil
}

// splitAddress splits host:port; a missing port is 0.
func splitAddress(address string) (host string, port int32, err error) {
	host, text, err := net.SplitHostPort(address)
	if err != nil {
		var missing *net.AddrError
		if errors.As(err, &missing) && missing.Err == "missing port in address" {
			return address, 0, nil
		}
		return "", 0, err
	}
	number, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return "", 0, fmt.Errorf("port of %q is not a number up to 65535", address)
	}
	return host, int32(number), nil
}
