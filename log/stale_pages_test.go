package log

import (
	"bytes"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/frame"
)

// A staleDisk has a page cache that still holds the zeros from before the direct writes, from an offset on.
type staleDisk struct {
	*strictDisk
	staleFrom atomic.Int64 // 0 for none
}

func (d *staleDisk) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.strictDisk.Open(name, options...)
	if err != nil {
		return nil, err
	}
	return staleFile{f, d}, nil
}

func (d *staleDisk) Vector(file vfs.File) VectorFile {
	if stale, ok := file.(staleFile); ok {
		file = stale.File
	}
	return d.strictDisk.Vector(file)
}

type staleFile struct {
	vfs.File
	disk *staleDisk
}

func (f staleFile) ReadAt(b []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(b, offset)
	if from := f.disk.staleFrom.Load(); from > 0 {
		clear(b[min(max(from-offset, 0), int64(n)):n])
	}
	return n, err
}

func TestStalePagesAreNoDamage(t *testing.T) {
	for name, intoEntry := range map[string]int64{"from the header": 0, "from the batch": 1024} {
		t.Run(name, func(t *testing.T) {
			config, strict := directConfig(vfs.NewMem())
			disk := &staleDisk{strictDisk: strict}
			config.FS = disk
			l := open(t, config)
			r := lagReaders(t, l, 3, 3000)[1]
			disk.staleFrom.Store(int64(r.info.Position)&(1<<30-1) + intoEntry)

			s, i, pos := r.shard, r.info.Index, r.info.Position
			payload := entry(i, 1, 3000).Payload
			for what, read := range map[string]func() ([]byte, *frame.Frame, error){
				"an extent":       r.read,
				"a run":           func() ([]byte, *frame.Frame, error) { return s.ReadWithoutRepair(i, pos, 0, uint32(len(r.batch))) },
				"an entry":        func() ([]byte, *frame.Frame, error) { return s.Pin(i, 1) },
				"a footer":        func() ([]byte, *frame.Frame, error) { return s.ReadTail(i, pos) },
				"a pinned footer": func() ([]byte, *frame.Frame, error) { return s.PinTail(i, 1) },
			} {
				b, f, err := read()
				if err != nil {
					t.Errorf("%s: %v", what, err)
					continue
				}
				if len(b) == 0 || !bytes.HasPrefix(payload, b) && !bytes.HasSuffix(payload, b) {
					t.Errorf("%s has other bytes", what)
				}
				f.Release()
			}
			if damaged := l.Stats().Damaged; damaged != 0 {
				t.Errorf("%d records count as damaged", damaged)
			}
		})
	}
}
