package network

import (
	"net"
	"net/netip"
)

// IsLoopback reports whether only this machine can reach an address. Of names it knows only localhost.
func IsLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	return err == nil && IsLocalHost(host)
}

// IsLocalHost is IsLoopback for a host without a port.
func IsLocalHost(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.Unmap().IsLoopback()
}
