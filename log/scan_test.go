package log

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
)

// Segments that retention removes during a scan do not cause an error.
func TestScanWhileSegmentsAreRemoved(t *testing.T) {
	var opened atomic.Pointer[func(string)]
	config := testConfig(errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if f := opened.Load(); f != nil && op.Kind == errorfs.OpOpen {
			(*f)(op.Path)
		}
		return nil
	})))
	l := open(t, config)
	s := l.Shard(1)
	for i := record.Index(1); i <= 9; i++ { // 6 per segment
		appendAll(t, s, entry(i, 1, 9000))
	}
	if err := s.Truncate(5); err != nil { // 5 and 6 of term 1 are in segment 1, the marker is in segment 2
		t.Fatal(err)
	}
	for i := record.Index(5); i <= 40; i++ {
		appendAll(t, s, entry(i, 2, 9000))
	}
	s.SetApplied(40)
	if err := s.Compact(38); err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); err != nil { // so that no file is open for reading
		t.Fatal(err)
	}
	l = open(t, config)
	s = l.Shard(1)
	var once atomic.Bool
	remove := func(path string) {
		if strings.HasSuffix(path, segmentPath(2)) && !once.Swap(true) {
			for _, number := range []int64{1, 2} {
				if err := l.Remove(number); err != nil {
					t.Error(err)
				}
			}
		}
	}
	opened.Store(&remove)
	found := scanned(t, s, 0, 100)
	opened.Store(nil)
	if !once.Load() || len(found) == 0 || found[0] < 6 || !slices.Equal(found, indexes(found[0], 40)) {
		t.Errorf("entries that were removed when the files were looked at: %v", found)
	}
	first := found[0]
	found = nil
	if err := s.Scan(0, 100, func(info EntryInfo, _ []byte) error {
		if found = append(found, info.Index); len(found) == 1 {
			return l.Remove(4) // its entries were collected but not read yet
		}
		return nil
	}); err != nil || len(found) >= len(indexes(first, 40)) || found[len(found)-1] != 40 {
		t.Errorf("entries that were removed when they were to be read: %v, %v", found, err)
	}
}

// A file that is missing but was not removed is an error.
func TestScanFindsLostSegment(t *testing.T) {
	fs := vfs.NewMem()
	l, s := filled(t, fs, 40, 9000)
	l.readers.evict(2)
	if err := fs.Remove(segmentPath(2)); err != nil {
		t.Fatal(err)
	}
	if err := s.Scan(0, 100, func(EntryInfo, []byte) error { return nil }); err == nil {
		t.Error("the scan passed over a segment that is lost")
	}
}

// A full segment that is not synced yet does not appear empty, or retention would remove it.
func TestScanSegmentWaitsForTheDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, hold, release := newHeldSyncLog(t, testConfig(vfs.NewMem()))
		s := l.Shard(1)
		hold()
		written, found := make(chan error, 1), make(chan []record.Index, 1)
		go func() { // ends when the syncs end
			var err error
			for i := record.Index(1); i <= 9 && err == nil; i++ { // 6 per segment
				err = s.Backfill([]Entry{entry(i, 1, 9000)})
			}
			written <- err
		}()
		synctest.Wait()
		for len(l.Segments()) < 2 {
			release() // of the preallocated segment
		}
		go func() { // ends when the syncs end
			var all []record.Index
			if err := s.ScanSegment(1, func(e EntryInfo, _ []byte) error { all = append(all, e.Index); return nil }); err != nil {
				t.Error(err)
			}
			found <- all
		}()
		synctest.Wait()
		for range 20 {
			release()
		}
		if err := <-written; err != nil {
			t.Fatal(err)
		}
		if all := <-found; !slices.Equal(all, indexes(1, 6)) {
			t.Errorf("the segment holds %v", all)
		}
	})
}
