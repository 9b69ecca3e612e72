package compat

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/stela-db/stela/internal/testkit/testprogram"
)

// added matches what newer services add to the data: the address of the payment provider, their
// checkpoints and routes, and the topics of the customers' keys, of mails and of dead letters.
var added = regexp.MustCompile(`^(topic (payment-provider|order-keys|order-mails|order-notifications|dlq\.notification|[a-z-]+-checkpoints|[a-z-]+-input-routes) |record (payment-provider|[a-z-]+-checkpoints|[a-z-]+-input-routes)/0 |record order-notifications/)`)

func isMail(line string) bool { return strings.HasPrefix(line, "record order-mails/") }

// TestOldFolder opens data directories of old releases, one of a single node with the order services and those of three
// nodes, and compares their content with what the old release reported, before and after this release has written to
// them.
func TestOldFolder(t *testing.T) {
	for _, release := range folders {
		for _, count := range []int{1, 3} {
			t.Run(fmt.Sprint(release, "/", count), func(t *testing.T) { openFolder(t, release, count) })
		}
	}
}

func openFolder(t *testing.T, release string, count int) {
	name := fmt.Sprintf("testdata/%s-nodes%d", release, count)
	archive, listed := name+".tar.gz", name+".txt"
	n := newNodes(t, count)
	if *remake {
		if release == oldRelease {
			n.remake(testprogram.Previous(t), archive, listed)
		}
		return
	}
	unpack(t, archive, n.Dir)
	want := slices.DeleteFunc(readLines(t, listed), added.MatchString)
	starts := []string{"opened", "opened again"}
	if testing.Short() && release != oldRelease {
		starts = starts[:1]
	}
	for i, when := range starts {
		n.startAll(built)
		got := n.describe()
		if count == 1 {
			s := newShop(n, built)
			s.while(func() {
				got = append(got, s.describe()...)
				s.run("rebuild", "--all", "--verify")
				s.run("audit")
			})
		}
		got = slices.DeleteFunc(got, added.MatchString)
		if !slices.ContainsFunc(want, isMail) { // The orders of a shop without mails get theirs now.
			got = slices.DeleteFunc(got, isMail)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s: old release (-), this release (+):\n%s", when, diff)
		}
		if i == len(starts)-1 {
			n.finishClosedTopic(want)
		}
		n.StopAll()
	}
}

// remake lets the old release write new test data. It restarts in between, to read its own data.
func (n *nodes) remake(programs, archive, listed string) {
	t := n.t
	n.checkRetentionOften() // The same loop gathers.
	n.startAll(programs)
	n.fill()
	n.describe()
	n.StopAll()
	n.startAll(programs)
	var orders []string
	if n.Size == 1 {
		s := newShop(n, programs)
		s.while(func() {
			s.fill()
			orders = s.describe()
		})
	}
	writeLines(t, listed, append(n.describe(), orders...))
	n.StopAll()
	pack(t, n.Dir, archive)
}

func pack(t *testing.T, dir, archive string) {
	t.Helper()
	file, err := os.Create(archive)
	must(t, "create", err)
	zip, err := gzip.NewWriterLevel(file, gzip.BestCompression)
	must(t, "compress", err)
	out := tar.NewWriter(zip)
	must(t, "pack", errors.Join(out.AddFS(os.DirFS(dir)), out.Close(), zip.Close(), file.Close()))
}

func unpack(t *testing.T, archive, dir string) {
	t.Helper()
	file, err := os.Open(archive)
	must(t, "open", err)
	defer file.Close()
	zip, err := gzip.NewReader(file)
	must(t, "decompress", err)
	in := tar.NewReader(zip)
	for {
		header, err := in.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		must(t, "unpack", err)
		path := filepath.Join(dir, filepath.FromSlash(header.Name))
		if header.FileInfo().IsDir() {
			must(t, "unpack", os.MkdirAll(path, 0o750))
			continue
		}
		must(t, "unpack", os.MkdirAll(filepath.Dir(path), 0o750))
		b, err := io.ReadAll(in)
		must(t, "unpack", errors.Join(err, os.WriteFile(path, b, fs.FileMode(0o600))))
	}
}
