// Package testport reserves TCP ports for the duration of a test.
//
// A port that a test merely found free can be taken by another test, or by an outgoing connection,
// before the server binds it or while the server restarts. A reservation is a socket that stays
// bound to the port and never listens. The kernel then gives the port only to a server that asks
// for it by number with SO_REUSEADDR, as servers in Go and Java do.
//
// Passing a listening socket to the server would also keep the port, but the socket would accept
// connections for a killed node, and nodes detect a dead leader by refused connections.
package testport

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"syscall"
	"testing"
)

// maxRanges bounds the search for consecutive ports. The kernel picks the first port of a range,
// and any of the following ports may belong to a connection.
const maxRanges = 10_000

// Reserve reserves count consecutive ports until the test ends, and returns the first.
func Reserve(t testing.TB, count int) int {
	t.Helper()
	var err error
	for range maxRanges {
		var first int
		var sockets []int
		if first, sockets, err = reserveRange(count); err == nil {
			t.Cleanup(func() { release(sockets) })
			return first
		}
	}
	t.Fatalf("reserve %d consecutive ports: %v", count, err)
	return 0
}

// Address reserves one port and returns its loopback address. Connections to the address are
// refused until a server listens there.
func Address(t testing.TB) string {
	t.Helper()
	return Loopback(Reserve(t, 1))
}

// Loopback returns the loopback address of a port.
func Loopback(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

func reserveRange(count int) (first int, sockets []int, err error) {
	socket, first, err := reserve(0)
	if err != nil {
		return 0, nil, err
	}
	sockets = append(sockets, socket)
	for port := first + 1; port < first+count; port++ {
		if socket, _, err = reserve(port); err != nil {
			release(sockets)
			return 0, nil, err
		}
		sockets = append(sockets, socket)
	}
	return first, sockets, nil
}

// reserve binds a socket to a port, or to a port of the kernel's choice if port is 0.
func reserve(port int) (socket, bound int, err error) {
	if port > 65535 {
		return 0, 0, errors.New("the range exceeds the last port")
	}
	// The lock keeps a child process that starts at this moment from inheriting the socket.
	syscall.ForkLock.RLock()
	socket, err = syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(socket)
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return 0, 0, fmt.Errorf("open a socket: %w", err)
	}
	// SO_REUSEADDR is set after binding, so that two reservations exclude each other. The address
	// is the wildcard because macOS never lets two sockets bind exactly the same address.
	var name syscall.Sockaddr
	if err = syscall.Bind(socket, &syscall.SockaddrInet4{Port: port}); err == nil {
		err = syscall.SetsockoptInt(socket, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)
	}
	if err == nil {
		name, err = syscall.Getsockname(socket)
	}
	if err != nil {
		release([]int{socket})
		return 0, 0, fmt.Errorf("bind port %d: %w", port, err)
	}
	return socket, name.(*syscall.SockaddrInet4).Port, nil
}

func release(sockets []int) {
	for _, socket := range sockets {
		_ = syscall.Close(socket) // The socket never carried data, so nothing can be lost.
	}
}
