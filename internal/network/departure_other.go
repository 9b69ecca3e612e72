//go:build !linux

package network

import "net"

// hasHungUp is false on this platform, where only a read finds the end of a connection.
func hasHungUp(*net.TCPConn) bool { return false }
