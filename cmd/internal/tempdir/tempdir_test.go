package tempdir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stela-db/stela/log"
)

func TestOnlyAbandonedDataIsRemoved(t *testing.T) {
	const prefix = "stela-dev-"
	must := func(t *testing.T, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	// Each case gets the directory of a killed node, and returns one that must stay.
	for name, keep := range map[string]func(t *testing.T, path string) string{
		"in use by a node": func(t *testing.T, path string) string {
			mark, err := lockMark(path)
			must(t, err)
			t.Cleanup(func() { mark.Close() })
			if err := Keep(path, prefix); err == nil || !strings.Contains(err.Error(), "is in use") {
				t.Errorf("naming it: %v", err)
			}
			return path
		},
		"in use by a command": func(t *testing.T, path string) string {
			lock, err := log.OSFS().Lock(filepath.Join(path, "LOCK"))
			must(t, err)
			t.Cleanup(func() { lock.Close() })
			return path
		},
		"named": func(t *testing.T, path string) string {
			must(t, Keep(path+"/", prefix))
			return path
		},
		"named through a link": func(t *testing.T, path string) string {
			link := filepath.Join(t.TempDir(), "data")
			must(t, os.Symlink(path, link))
			must(t, Keep(link, prefix))
			return path
		},
		"named as the working directory": func(t *testing.T, path string) string {
			t.Chdir(path)
			must(t, Keep(".", prefix))
			return path
		},
		"renamed": func(t *testing.T, path string) string {
			must(t, os.Rename(path, path+"-saved"))
			return path + "-saved"
		},
		"moved and linked": func(t *testing.T, path string) string {
			moved := filepath.Join(t.TempDir(), filepath.Base(path))
			must(t, errors.Join(os.Rename(path, moved), os.Symlink(moved, path)))
			return moved
		},
		"without a mark": func(t *testing.T, path string) string {
			must(t, os.Remove(filepath.Join(path, temporaryMark)))
			return path
		},
	} {
		t.Run(name, func(t *testing.T) {
			parent := t.TempDir()
			var killed [2]*Dir
			for i := range killed {
				var err error
				killed[i], err = New(parent, prefix)
				must(t, err)
				must(t, os.WriteFile(filepath.Join(killed[i].Path, "identity"), nil, 0o600))
			}
			must(t, errors.Join(killed[0].mark.Close(), killed[1].mark.Close()))
			kept := keep(t, killed[0].Path)

			next, err := New(parent, prefix)
			must(t, err)
			must(t, next.Remove())
			if _, err := os.Stat(filepath.Join(kept, "identity")); err != nil {
				t.Errorf("the data is gone: %v", err)
			}
			for _, path := range []string{killed[1].Path, next.Path} {
				if _, err := os.Stat(path); err == nil {
					t.Errorf("%s is still there", path)
				}
			}
		})
	}
}
