package compat

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/testkit/testprogram"
)

// oldRelease is the commit of the previous release.
const oldRelease = "272d959"

// oldLevel is its newest feature level.
const oldLevel = 5

// folders are the commits whose data directories are in testdata: each release, and each change of the format.
var folders = []string{"d7b586f", "79d7edc", "5bc0182", "30eb2e6", "272d959"}

var remake = flag.Bool("remake", false, "write testdata instead of comparing with it")

// built is the directory with stela and shop of this tree.
var built string

func TestMain(m *testing.M) {
	os.Exit(testprogram.With(func() int {
		built = filepath.Dir(testprogram.Path("stela"))
		return m.Run()
	}))
}

// oldPrograms returns the directory with stela and shop of the old release.
func oldPrograms(t *testing.T) string {
	t.Helper()
	if dir := os.Getenv("STELA_OLD_RELEASE"); dir != "" {
		return dir
	}
	return buildRelease(t, oldRelease)
}

// buildRelease returns a directory with stela and shop of a release.
func buildRelease(t *testing.T, release string) string {
	t.Helper()
	programs := t.TempDir()
	if err := testprogram.Build(oldTree(t, release), programs); err != nil {
		t.Fatal(err)
	}
	return programs
}

// oldTree returns a directory with the sources of a release. Without the repository's history the
// test is skipped, or fails on a build server.
func oldTree(t *testing.T, release string) string {
	t.Helper()
	archive := exec.Command("git", "archive", "--format=tar", release)
	archive.Dir = "../../.."
	var said strings.Builder
	archive.Stderr = &said
	sources, err := archive.Output()
	if err != nil {
		complain := t.Skipf
		if os.Getenv("CI") != "" {
			complain = t.Fatalf
		}
		complain("NOT TESTED: the sources of release %s are not in this repository's history (a shallow clone?): %v: %s", release, err, said.String())
	}
	tree := t.TempDir()
	unpack := exec.Command("tar", "-x", "-C", tree)
	unpack.Stdin = strings.NewReader(string(sources))
	if out, err := unpack.CombinedOutput(); err != nil {
		t.Fatalf("unpack release %s: %v: %s", release, err, out)
	}
	return tree
}
