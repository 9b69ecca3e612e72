package testcluster

import (
	"context"
	"fmt"
	"os"
	"slices"
	"testing"
)

// Main takes the place of a test in TestMain, for a cluster that all tests of a package share. It
// implements the methods of testing.TB that a Cluster calls.
type Main struct {
	testing.TB
	cleanups []func()
	failed   bool
}

// Close runs the cleanup functions, the most recent first.
func (m *Main) Close() {
	for _, cleanup := range slices.Backward(m.cleanups) {
		cleanup()
	}
}

// Cleanup registers a function for Close.
func (m *Main) Cleanup(f func()) { m.cleanups = append(m.cleanups, f) }

// Context returns a context that never ends.
func (m *Main) Context() context.Context { return context.Background() }

// Helper does nothing.
func (m *Main) Helper() {}

// Failed reports whether Errorf was called.
func (m *Main) Failed() bool { return m.failed }

// Logf prints a line to standard error.
func (m *Main) Logf(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }

// Errorf prints a line and records the failure.
func (m *Main) Errorf(format string, args ...any) {
	m.failed = true
	m.Logf(format, args...)
}

// Fatalf prints a line, cleans up and exits.
func (m *Main) Fatalf(format string, args ...any) {
	m.Errorf(format, args...)
	m.Close()
	os.Exit(1)
}

// TempDir creates a directory that Close removes.
func (m *Main) TempDir() string {
	dir, err := os.MkdirTemp("", "stela-cluster-")
	if err != nil {
		m.Fatalf("%v", err)
	}
	m.Cleanup(func() { _ = os.RemoveAll(dir) }) // A leftover temporary directory does no harm.
	return dir
}
