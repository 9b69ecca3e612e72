package private

import (
	"bytes"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
)

func TestCheckDataDirectory(t *testing.T) {
	for name, test := range map[string]struct {
		entry         string
		before, after fs.FileMode
		warns         bool
	}{
		"empty":                {before: 0o755, after: 0o700},
		"new volume":           {entry: "lost+found", before: 0o777, after: 0o700},
		"with data":            {entry: "log", before: 0o755, after: 0o755, warns: true},
		"with data, for group": {entry: "log", before: 0o750, after: 0o750, warns: true},
		"private":              {entry: "log", before: 0o700, after: 0o700},
		"shared like /tmp":     {before: 0o777 | fs.ModeSticky, after: 0o777, warns: true},
	} {
		dir := t.TempDir()
		if err := os.MkdirAll(filepath.Join(dir, test.entry), DirMode); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(dir, test.before); err != nil {
			t.Fatal(err)
		}
		logged := &bytes.Buffer{}
		CheckDataDirectory(dir, slog.New(slog.NewTextHandler(logged, nil)))
		info, err := os.Stat(dir)
		if err != nil {
			t.Fatal(err)
		}
		if info.Mode().Perm() != test.after || (logged.Len() > 0) != test.warns {
			t.Errorf("%s: mode %s, logged %q", name, info.Mode(), logged)
		}
	}
}

func TestOnlyFilesAndDirectoriesAreExposed(t *testing.T) {
	for _, name := range []string{os.DevNull, filepath.Join(t.TempDir(), "missing"), ""} {
		if IsExposed(name) {
			t.Errorf("%q is exposed", name)
		}
	}
}
