package compat

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stela-db/stela/internal/process"
)

// run runs a command of the stela in a directory.
func (n *nodes) run(programs string, args ...string) {
	n.t.Helper()
	runProgram(n.t, filepath.Join(programs, "stela"), args...)
}

func runProgram(t *testing.T, program string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Env = process.Environment()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s %v: %v\n%s", filepath.Base(program), args, err, out)
	}
}

// restore returns a running node that this release has restored from a backup.
func restore(t *testing.T, location string) *nodes {
	t.Helper()
	n := newTieredNode(t)
	n.run(built, "restore", "--from", location, "--data", n.Directory(1), "--tier", filepath.Join(n.Dir, "tier"))
	n.startAll(built)
	return n
}
