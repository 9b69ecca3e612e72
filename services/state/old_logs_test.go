package state

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

func TestOldWriteAheadLogsAreDeleted(t *testing.T) {
	fs := MemoryFS()
	d, err := Open(Config{FS: fs, Dir: "service"})
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		err = errors.Join(err, d.pebble.Set([]byte("key"), nil, nil), d.pebble.Flush())
	}
	if err := errors.Join(err, d.Close()); err != nil {
		t.Fatal(err)
	}
	names, err := fs.List(d.Path())
	logs := slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, ".log") && name != "archive" })
	if err != nil || len(logs) != 1 {
		t.Errorf("logs = %v, %v; want only the current one", logs, err)
	}
}
