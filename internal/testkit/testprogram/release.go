package testprogram

import (
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// PreviousRelease is the commit of the previous release.
const PreviousRelease = "06706299"

// Previous returns the directory with stela and shop of the previous release.
func Previous(t testing.TB) string {
	t.Helper()
	if dir := os.Getenv("STELA_OLD_RELEASE"); dir != "" {
		return dir
	}
	return Release(t, PreviousRelease)
}

// Release returns a directory with stela and shop of a release. It stays in the user's cache, because a
// release never changes and Go would link it again for each test.
func Release(t testing.TB, release string) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = t.TempDir()
	}
	programs := filepath.Join(cache, "stela-releases", release+"-"+runtime.Version())
	if _, err := os.Stat(programs); err == nil {
		return programs
	}
	unfinished := programs + "-" + rand.Text()
	t.Cleanup(func() { _ = os.RemoveAll(unfinished) })
	if err := Build(Tree(t, release), unfinished); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(unfinished, programs); err != nil {
		return unfinished // Another test was faster.
	}
	return programs
}

// Tree returns a directory with the sources of a release. Without the repository's history the
// test is skipped, or fails on a build server.
func Tree(t testing.TB, release string) string {
	t.Helper()
	archive := exec.Command("git", "archive", "--format=tar", release)
	top, _ := exec.Command("git", "rev-parse", "--show-toplevel").Output() // The archive fails too.
	archive.Dir = strings.TrimSpace(string(top))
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
