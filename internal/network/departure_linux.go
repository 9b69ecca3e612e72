package network

import (
	"errors"
	"net"

	"golang.org/x/sys/unix"
)

// hasHungUp asks the kernel whether the end of the connection has arrived.
func hasHungUp(conn *net.TCPConn) bool {
	raw, err := conn.SyscallConn()
	if err != nil {
		return true
	}
	polled := []unix.PollFd{{Events: unix.POLLRDHUP}}
	err = raw.Control(func(descriptor uintptr) {
		polled[0].Fd = int32(descriptor)
		for {
			if _, err := unix.Poll(polled, 0); !errors.Is(err, unix.EINTR) {
				return
			}
		}
	})
	return err != nil || polled[0].Revents != 0 // A reset is reported without being asked for.
}
