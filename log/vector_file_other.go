//go:build !linux

package log

import "github.com/stela-db/stela/internal/privatefs"

// OSFS returns the operating system's file system. New files are private to the user.
func OSFS() FS { return privatefs.New() }
