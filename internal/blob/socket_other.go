//go:build !linux && !darwin

package blob

import "syscall"

func limitUnsent(_, _ string, _ syscall.RawConn) error { return nil }
