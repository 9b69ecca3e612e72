package index_test

import (
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/index"
)

// TestWriteStall: writers wait while Pebble cannot flush, in a way that lets a simulation's clock advance, and go on afterwards.
func TestWriteStall(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		resume := make(chan struct{})
		fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") {
				<-resume
			}
			return nil
		}))
		x, err := index.Open(index.Config{FS: fs, Dir: "index", MemtableBytes: 256 << 10})
		if err != nil {
			t.Fatal(err)
		}
		defer x.Close()
		const flushes = 12 // more than Pebble has memtables
		var flushing sync.WaitGroup
		for i := range byte(flushes) {
			commit(t, x, func(b *index.Batch) { b.Put(1, []byte{i}, nil) })
			flushing.Go(func() {
				if err := x.Flush(); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait() // never returns while a goroutine waits for a mutex
		}
		close(resume)
		flushing.Wait()
		for i := range byte(flushes) {
			if _, ok, err := x.Get(1, []byte{i}); !ok {
				t.Errorf("row %d is missing: %v", i, err)
			}
		}
	})
}
