package network

import (
	"errors"
	"net"
	"net/netip"
	"syscall"
	"time"
)

const (
	minAcceptBackoff = 5 * time.Millisecond
	maxAcceptBackoff = time.Second
)

// Accept calls serve for each connection of the listener until done is closed, then returns nil. Nothing is
// accepted while serve runs. After a temporary error, such as too many open files, it calls retrying, pauses and continues.
// It returns any other error.
func Accept(done <-chan struct{}, listener net.Listener, serve func(net.Conn), retrying func(err error, pause time.Duration)) error {
	pause := minAcceptBackoff
	for {
		conn, err := listener.Accept()
		if err == nil {
			pause = minAcceptBackoff
			serve(conn)
			continue
		}
		select {
		case <-done:
			return nil
		default:
		}
		if !isTemporary(err) {
			return err
		}
		retrying(err, pause)
		timer := time.NewTimer(pause)
		select {
		case <-done:
			timer.Stop()
			return nil
		case <-timer.C:
			pause = min(2*pause, maxAcceptBackoff)
		}
	}
}

// isTemporary reports whether an error of Accept concerns the system or one connection, but not the listener.
// accept(2) also returns the pending network errors of a new connection.
func isTemporary(err error) bool {
	var code syscall.Errno
	if !errors.As(err, &code) {
		return false
	}
	switch code {
	case syscall.EBADF, syscall.EINVAL, syscall.ENOTSOCK, syscall.EFAULT:
		return false
	default:
		return true
	}
}

// ClientIP returns the address by which connections are counted for limits per client. It is invalid on
// networks without IP addresses.
func ClientIP(conn net.Conn) netip.Addr {
	address, err := netip.ParseAddrPort(conn.RemoteAddr().String())
	if err != nil {
		return netip.Addr{}
	}
	return address.Addr().Unmap().WithZone("") // the zone is one of our network interfaces
}
