package log

import (
	"errors"
	"slices"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/log/segment"
)

// shrinkRecorder records the sizes to which its files are shrunk.
type shrinkRecorder struct {
	FS
	mu    sync.Mutex // guards sizes
	sizes []int64

	onShrink func() // may be nil
}

func (s *shrinkRecorder) Vector(file vfs.File) VectorFile {
	return &shrinkRecorderFile{plainFile{file}, s}
}

func (s *shrinkRecorder) takeSizes() []int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.sizes)
}

type shrinkRecorderFile struct {
	plainFile
	disk *shrinkRecorder
}

func (f *shrinkRecorderFile) Shrink(bytes int64) error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	f.disk.sizes = append(f.disk.sizes, bytes)
	if f.disk.onShrink != nil {
		f.disk.onShrink()
	}
	return nil
}

// TestRemovedSegmentsShrinkSlowly removes segments. Unused ones are shrunk in steps; those with readers are not
// shrunk.
func TestRemovedSegmentsShrinkSlowly(t *testing.T) {
	memory := vfs.NewMem()
	disk := &shrinkRecorder{FS: memory}
	l, s := filled(t, disk, 40, 9000) // 5 a segment
	s.SetApplied(35)
	if err := s.Compact(30); err != nil {
		t.Fatal(err)
	}
	read, err := l.readers.acquire(1)
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Remove(1); err != nil {
		t.Fatal(err)
	}
	if sizes := disk.takeSizes(); len(sizes) > 0 {
		t.Errorf("shrunk to %v while it was read", sizes)
	}
	l.readers.release(read)
	if err := l.Remove(2); err != nil {
		t.Fatal(err)
	}
	if sizes := disk.takeSizes(); !slices.Equal(sizes, []int64{0}) {
		t.Errorf("shrunk to %v, want 0: the segment is smaller than a step", sizes)
	}
	if _, err := l.readers.acquire(2); !errors.Is(err, ErrNotFound) {
		t.Errorf("a removed segment is read: %v", err)
	}

	disk.sizes = nil
	memory.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: 9, TotalBytes: 100, UsedBytes: 91})
	if err := l.Remove(3); err != nil {
		t.Fatal(err)
	}
	if sizes := disk.takeSizes(); len(sizes) > 0 {
		t.Errorf("shrunk to %v although the disk is nearly full", sizes)
	}

	large, err := disk.Create("large", vfs.WriteCategoryUnspecified)
	if err == nil {
		_, err = large.Write(make([]byte, 3*shrinkStepBytes+5))
	}
	if err != nil {
		t.Fatal(err)
	}
	l.shrinkSlowly(large)
	if sizes, want := disk.takeSizes(), []int64{2*shrinkStepBytes + 5, shrinkStepBytes + 5, 5, 0}; !slices.Equal(sizes, want) {
		t.Errorf("shrunk to %v, want %v", sizes, want)
	}
}

// Space is freed in small steps beside a slow producer, and at full speed beside one that would otherwise fill the disk.
func TestShrinkBesideProducer(t *testing.T) {
	for bytesPerStep, wantSteps := range map[int]int{100: 1 + 2*shrinkStepBytes/gentleShrinkBytes, shrinkStepBytes: 3} {
		disk := &shrinkRecorder{FS: vfs.NewMem()}
		config := testConfig(disk)
		config.SegmentBytes = 8 << 20
		l := open(t, config)
		disk.onShrink = func() { appendAll(t, l.Shard(1), entry(l.Shard(1).Durable()+1, 1, bytesPerStep)) }
		file, err := disk.Create("removed", vfs.WriteCategoryUnspecified)
		if err == nil {
			_, err = file.Write(make([]byte, 3*shrinkStepBytes))
		}
		if err != nil {
			t.Fatal(err)
		}
		l.shrinkSlowly(file)
		if sizes := disk.takeSizes(); len(sizes) != wantSteps {
			t.Errorf("with %d bytes written in each step: shrunk to %v, want %d steps", bytesPerStep, sizes, wantSteps)
		}
	}
}

// TestSegmentBeingRemovedIsUnreadable opens a segment while it is being removed. This must fail, since the file
// might shrink during the read.
func TestSegmentBeingRemovedIsUnreadable(t *testing.T) {
	l, _ := filled(t, vfs.NewMem(), 10, 9000)
	if unread := l.readers.beginRemoval(1); !unread {
		t.Error("the segment is in use")
	}
	if _, err := l.readers.acquire(1); !errors.Is(err, ErrNotFound) {
		t.Errorf("a segment that is being removed is read: %v", err)
	}
	l.readers.endRemoval()
	h, err := l.readers.acquire(1)
	if err != nil {
		t.Fatal(err)
	}
	if unread := l.readers.beginRemoval(1); unread {
		t.Error("the segment is not in use")
	}
	l.readers.endRemoval()
	l.readers.release(h)
}

// A delayedOpenDisk calls a function after opening a file.
type delayedOpenDisk struct {
	FS
	opened func()
}

func (d *delayedOpenDisk) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	file, err := d.FS.Open(name, options...)
	if opened := d.opened; opened != nil {
		d.opened = nil
		opened()
	}
	return file, err
}

// TestRemovedSegmentIsUnreadable removes a segment while it is being opened.
func TestRemovedSegmentIsUnreadable(t *testing.T) {
	disk := &delayedOpenDisk{FS: vfs.NewMem()}
	l, _ := filled(t, disk, 10, 9000)
	disk.opened = func() {
		if unread := l.readers.beginRemoval(1); !unread {
			t.Error("the segment is in use")
		}
		if err := disk.Remove(disk.PathJoin(l.config.Dir, segment.Name(1))); err != nil {
			t.Error(err)
		}
		l.readers.endRemoval()
	}
	if _, err := l.readers.acquire(1); !errors.Is(err, ErrNotFound) {
		t.Errorf("a segment that was removed is read: %v", err)
	}
}

// TestReadersShareAFile opens a segment twice concurrently. Both readers share one file.
func TestReadersShareAFile(t *testing.T) {
	disk := &delayedOpenDisk{FS: vfs.NewMem()}
	l, _ := filled(t, disk, 10, 9000)
	var first *reader
	disk.opened = func() {
		var err error
		if first, err = l.readers.acquire(1); err != nil {
			t.Error(err)
		}
	}
	second, err := l.readers.acquire(1)
	if err != nil || second != first {
		t.Errorf("%p and %p, %v", first, second, err)
	}
	l.readers.release(first)
	if unread := l.readers.beginRemoval(1); unread {
		t.Error("the segment is not in use")
	}
	l.readers.endRemoval()
	l.readers.release(second)
}
