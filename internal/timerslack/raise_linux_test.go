//go:build !cgo

package timerslack

import (
	"syscall"
	"testing"
	"time"
)

func TestRaiseKeepsAnOperatorsValue(t *testing.T) {
	for before, want := range map[time.Duration]time.Duration{kernelDefault: slack, time.Microsecond: time.Microsecond} {
		if _, _, errno := syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(before), 0); errno != 0 {
			t.Fatal("cannot set the slack of all threads:", errno)
		}
		raised := Raise()
		if got, _, _ := syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_GET_TIMERSLACK, 0, 0); time.Duration(got) != want || raised != (before != want) {
			t.Errorf("%v became %v, and Raise returned %v", before, time.Duration(got), raised)
		}
	}
}
