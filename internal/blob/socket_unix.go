//go:build linux || darwin

package blob

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// maxUnsentBytes does not limit the bytes that are on their way, so it costs a fast link nothing.
const maxUnsentBytes = 128 << 10

// limitUnsent keeps the kernel from taking megabytes of an upload at once. While a slow link drained
// them, the upload would seem to stand still.
func limitUnsent(_, _ string, conn syscall.RawConn) error {
	return conn.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsentBytes) // Some sandboxes lack the option.
	})
}
