//go:build !linux

package timerslack

// Raise does nothing and returns false, because only Linux has the setting.
func Raise() bool { return false }
