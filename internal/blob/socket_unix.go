//go:build linux || darwin

package blob

import (
	"runtime"
	"syscall"
)

// maxUnsentBytes does not limit the bytes that are on their way, so it costs a fast link nothing.
const maxUnsentBytes = 128 << 10

// limitUnsent keeps the kernel from taking megabytes of an upload at once. While a slow link drained
// them, the upload would seem to stand still.
func limitUnsent(_, _ string, conn syscall.RawConn) error {
	option := 0x19 // TCP_NOTSENT_LOWAT, which package syscall lacks
	if runtime.GOOS == "darwin" {
		option = 0x201
	}
	return conn.Control(func(fd uintptr) {
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, option, maxUnsentBytes) // Some sandboxes lack the option.
	})
}
