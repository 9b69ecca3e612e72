package compat

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// oldRelease is the commit of the previous release.
const oldRelease = "927f39b"

// oldLevel is its newest feature level.
const oldLevel = 4

// folders are the releases whose data directories are in testdata: the first, and each that changed the format.
var folders = []string{"d7b586f", "79d7edc", "5bc0182", "927f39b"}

var remake = flag.Bool("remake", false, "write testdata instead of comparing with it")

// built is the directory with stela and shop of this tree.
var built string

func TestMain(m *testing.M) { os.Exit(buildAndRun(m)) }

func buildAndRun(m *testing.M) int {
	flag.Parse()
	dir, err := os.MkdirTemp("", "compat-")
	if err == nil {
		defer os.RemoveAll(dir)
		built = dir
		err = build("../../..", dir)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return m.Run()
}

// build builds the programs of a source tree into a directory.
func build(tree, dir string) error {
	cmd := exec.Command("go", "build", "-trimpath", "-o", dir+string(filepath.Separator), "./cmd/stela", "./cmd/shop")
	cmd.Dir = tree
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build %s: %w\n%s", tree, err, out)
	}
	return nil
}

// oldPrograms returns the directory with stela and shop of the old release. Without the repository's history the test
// is skipped, or fails on a build server.
func oldPrograms(t *testing.T) string {
	t.Helper()
	if dir := os.Getenv("STELA_OLD_RELEASE"); dir != "" {
		return dir
	}
	archive := exec.Command("git", "archive", "--format=tar", oldRelease)
	archive.Dir = "../../.."
	var said strings.Builder
	archive.Stderr = &said
	sources, err := archive.Output()
	if err != nil {
		complain := t.Skipf
		if os.Getenv("CI") != "" {
			complain = t.Fatalf
		}
		complain("NOT TESTED: the sources of release %s are not in this repository's history (a shallow clone?): %v: %s", oldRelease, err, said.String())
	}
	tree, programs := t.TempDir(), t.TempDir()
	unpack := exec.Command("tar", "-x", "-C", tree)
	unpack.Stdin = strings.NewReader(string(sources))
	if out, err := unpack.CombinedOutput(); err != nil {
		t.Fatalf("unpack release %s: %v: %s", oldRelease, err, out)
	}
	if err := build(tree, programs); err != nil {
		t.Fatal(err)
	}
	return programs
}
