package timerslack

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	kernelDefault = 50 * time.Microsecond
	slack         = 500 * time.Microsecond
)

// Raise raises the timer slack of all threads, and reports whether it has. It keeps a value that the
// operator has set, as with systemd's TimerSlackNSec. In a program with cgo, it cannot reach the threads.
func Raise() bool {
	if now, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0); err != nil || time.Duration(now) != kernelDefault {
		return false
	}
	_, _, errno := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(slack), 0)
	return errno == 0
}
