package server

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/segment"
)

// Opening a log does not read old batches, so Recover has to look for damage in them. It keeps the
// records after the damage, because the node can still serve them.
func TestRecoverReportsDamagedBatches(t *testing.T) {
	const value = "a value that is easy to find"
	for name, test := range map[string]struct {
		overwrite string
		damaged   int
	}{
		"intact":        {"", 0},
		"one byte":      {"#", 1},
		"several bytes": {"########", 1},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				fs, pipes := vfs.NewMem(), network.NewPipes()
				s := open(t, onDisk(fs, pipes))
				if _, err := s.broker.Metadata().AutoCreate(t.Context(), "t"); err != nil {
					t.Fatal(err)
				}
				produce(t, s, "t", value)
				produce(t, s, "t", "later")
				closeNode(t, s)
				path := DefaultData + "/log/" + segment.Name(1)
				overwrite(t, fs, path, value, test.overwrite)

				for _, accept := range []bool{false, true} {
					var checked, total int64
					found, err := Recover(RecoverConfig{
						Data: DefaultData, Storage: fs, Accept: accept, Progress: new(func(done, of int64) { checked, total = done, of }),
					})
					if err != nil || len(found.Damaged) != test.damaged || len(found.Records) > 0 {
						t.Fatalf("accept %t: found %+v, %v; want %d damaged places and no lost records", accept, found, err, test.damaged)
					}
					if test.damaged > 0 && !strings.HasPrefix(found.Damaged[0], path+" at byte ") {
						t.Errorf("damage is reported in %q, want %s", found.Damaged[0], path)
					}
					if checked == 0 || checked > total {
						t.Errorf("progress ended at %d of %d bytes", checked, total)
					}
				}
			})
		})
	}
}

// overwrite replaces the start of the first occurrence of old in a file.
func overwrite(t *testing.T, fs vfs.FS, path, old, replacement string) {
	t.Helper()
	file, err := fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	content, err := io.ReadAll(file)
	at := bytes.Index(content, []byte(old))
	if err != nil || at < 0 {
		t.Fatalf("%s has %q at %d: %v", path, old, at, err)
	}
	if _, err := file.WriteAt([]byte(replacement), int64(at)); err != nil {
		t.Fatal(err)
	}
}
