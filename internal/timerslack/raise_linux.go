package timerslack

import (
	"syscall"
	"time"
)

const (
	kernelDefault = 50 * time.Microsecond
	slack         = 500 * time.Microsecond
)

// Raise raises the timer slack of all threads, and reports whether it has. It keeps a value that the
// operator has set, as with systemd's TimerSlackNSec. In a program with cgo, it cannot reach the threads.
func Raise() bool {
	if now, _, errno := syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_GET_TIMERSLACK, 0, 0); errno != 0 || time.Duration(now) != kernelDefault {
		return false
	}
	_, _, errno := syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(slack), 0)
	return errno == 0
}
