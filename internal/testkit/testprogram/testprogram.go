// Package testprogram builds stela and shop for the tests that run them as processes. It imports
// nothing of the server, so that the tests of package client can use it too.
package testprogram

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// programsVariable names a directory with stela and shop built from this tree. The Makefile sets
// it, so that the programs are linked once instead of once for each package of tests.
const programsVariable = "STELA_TEST_PROGRAMS"

// Path returns the path of stela or shop. It is valid while With runs.
func Path(name string) string { return filepath.Join(os.Getenv(programsVariable), name) }

// With builds stela and shop if necessary, calls run and returns its exit status. It is
// meant for TestMain.
func With(run func() int) int {
	// The programs must not use the saved contexts of the user who runs the tests.
	if err := os.Setenv("STELA_CONTEXT", "none"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	if os.Getenv(programsVariable) != "" {
		return run()
	}
	dir, err := os.MkdirTemp("", "stela-programs-")
	if err == nil {
		defer os.RemoveAll(dir) //nolint:errcheck // A leftover temporary directory does no harm.
		err = buildThisTree(dir)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return run()
}

func buildThisTree(dir string) error {
	tree, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/stela-db/stela").Output()
	if err != nil {
		return fmt.Errorf("find the source tree: %w", err)
	}
	if err := Build(strings.TrimSpace(string(tree)), dir); err != nil {
		return err
	}
	return os.Setenv(programsVariable, dir)
}

// Build builds stela and shop from a source tree into a directory, with the flags of a release.
func Build(tree, dir string) error {
	cmd := exec.Command("go", "build", "-trimpath", "-tags=grpcnotrace,minimal", "-o", dir+string(filepath.Separator), "./cmd/stela", "./cmd/shop")
	cmd.Dir = tree
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build %s: %w\n%s", tree, err, out)
	}
	return nil
}
