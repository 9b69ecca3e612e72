package backup_test

import (
	"flag"
	"os"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/backup"
)

// Every later release has to restore this backup, so a new format gets a directory of its own.
const format1 = "testdata/format1"

var remake = flag.Bool("remake", false, "write the backup in "+format1+", which must not exist")

func writeFixture(t *testing.T) {
	t.Helper()
	c, _ := withSecret(t)
	c.append("s", "1")
	c.append("s", "2")
	c.erase("person", 1)
	time.Sleep(lossLimit)
	c.StopAll()
	c.check(os.CopyFS(format1, os.DirFS(string(c.store.Store.(blob.Directory)))))
}

func TestFormat1IsRestored(t *testing.T) {
	if *remake {
		bubble.Test(t, writeFixture)
	}
	bubble.Test(t, func(t *testing.T) {
		c := &cluster{t: t, store: &brokenStore{Store: blob.Directory(format1)}}
		result, err := backup.Verify(t.Context(), c.store, func(_, _ int64) {})
		if c.check(err); len(result.Problems) > 0 || result.Points != 2 {
			t.Fatalf("%+v", result)
		}
		c.restore(time.Time{}).want("s", "1 2")
		for _, point := range c.chains()[0].Points {
			c.wantErased(point, "secret")
		}
	})
}
