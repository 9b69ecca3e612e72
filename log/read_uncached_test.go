package log

import (
	"bytes"
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/log/record"
)

// Large reads bypass the page cache, whatever their alignment, and small ones use it.
func TestReadUncached(t *testing.T) {
	config, disk := directConfig(vfs.NewMem())
	config.SegmentBytes = 4 << 20
	l := open(t, config)
	s := l.Shard(1)
	var readLast func() error
	for _, size := range []int{100, minUncachedBytes, uncachedStepBytes - 100, 3*uncachedStepBytes + 7} {
		e := entry(s.Durable()+1, 1, size)
		appendAll(t, s, e, entry(e.Index+1, 1, 10))
		waitUntilIdle(t, l)
		at, err := s.slot(e.Index)
		if err != nil {
			t.Fatal(err)
		}
		want := e.Payload[:len(e.Payload)-record.FooterBytes(1, 0)]
		directBefore, cachedBefore := disk.reads.Load(), l.stats.reads.Load()
		got, f, err := s.ReadUncached(e.Index, at.position, 0, uint32(len(want)))
		if err != nil || !bytes.Equal(got, want) {
			t.Fatalf("%d of %d bytes: %v", len(got), len(want), err)
		}
		f.Release()
		direct, cached := disk.reads.Load() > directBefore, l.stats.reads.Load() > cachedBefore
		if large := size >= minUncachedBytes; direct != large || cached == large {
			t.Errorf("%d bytes: read directly %t, through the page cache %t", size, direct, cached)
		}
		readLast = func() error {
			_, _, err := s.ReadUncached(e.Index, at.position, 0, uint32(len(want)))
			return err
		}
	}
	if err := errors.Join(l.Close(), readLast()); !errors.Is(err, ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}
