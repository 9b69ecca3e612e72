package log

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

// A run is the only batch of an entry.
type run struct {
	shard *Shard
	info  EntryInfo
	batch []byte
}

// appendExpected appends an entry whose batch has n bytes of records, and returns the expected run.
func appendExpected(t testing.TB, s *Shard, n int) run {
	t.Helper()
	e := entry(s.Last()+1, 1, n)
	if err := s.Append([]Entry{e}); err != nil {
		t.Fatal(err)
	}
	info, err := s.Info(e.Index)
	if err != nil {
		t.Fatal(err)
	}
	return run{shard: s, info: info, batch: e.Payload[:record.BatchHeaderBytes+n]}
}

// lagReaders appends count entries of n bytes to a shard, and returns when all are on disk and none is in memory.
func lagReaders(t testing.TB, l *Log, count, n int) []run {
	t.Helper()
	var runs []run
	for range count {
		runs = append(runs, appendExpected(t, l.Shard(1), n))
	}
	waitUntilIdle(t, l)
	return runs
}

func waitUntilIdle(t testing.TB, l *Log) {
	t.Helper()
	if err := l.writer.waitForAll(); err != nil {
		t.Fatal(err)
	}
	l.tail.evictDurable(record.Position(l.writer.durable.Load()))
	if begin := l.tail.startPosition(); begin < record.Position(l.writer.durable.Load()) {
		t.Fatalf("memory begins at %d", begin)
	}
}

func (r *run) read() ([]byte, *frame.Frame, error) {
	return r.shard.ReadSequential(r.info.Index, r.info.Position, 0, uint32(len(r.batch)))
}

// check reads a run and compares it.
func (r *run) check(t testing.TB) {
	t.Helper()
	b, f, err := r.read()
	if err != nil {
		t.Errorf("entry %d: %v", r.info.Index, err)
		return
	}
	defer f.Release()
	if !bytes.Equal(b, r.batch) {
		t.Errorf("entry %d: other bytes", r.info.Index)
	}
}

// checkBounds checks the invariants of the cache.
func checkBounds(t testing.TB, l *Log) {
	t.Helper()
	a := l.readAhead
	durable := record.Position(l.writer.durable.Load())
	a.mu.Lock()
	defer a.mu.Unlock()
	sum := int64(0)
	for _, extents := range a.extents.bySegment {
		for i, e := range extents {
			sum += e.memory
			if e.frame != nil && int64(e.frame.Memory()) != e.memory {
				t.Errorf("an extent takes %d bytes and counts for %d", e.frame.Memory(), e.memory)
			}
			if e.end > durable {
				t.Errorf("an extent ends at %d, durable is %d", e.end, durable)
			}
			if i > 0 && e.start < extents[i-1].end {
				t.Errorf("the extent at %d overlaps the one from %d to %d", e.start, extents[i-1].start, extents[i-1].end)
			}
		}
	}
	if sum != a.extents.bytes || sum > a.limit {
		t.Errorf("%d bytes, counted as %d, limit %d", sum, a.extents.bytes, a.limit)
	}
}

// Sequential reads through entries of all sizes, shards and segments return the same data as Read, and read
// almost every byte only once from disk.
func TestReadSequentialMatchesRead(t *testing.T) {
	for _, segmentBytes := range []int64{64 << 10, 16 << 20} {
		t.Run(fmt.Sprint(segmentBytes), func(t *testing.T) {
			config := testConfig(vfs.NewMem())
			config.SegmentBytes = segmentBytes
			l := open(t, config)
			random := rand.New(rand.NewPCG(1, uint64(segmentBytes)))
			var runs []run
			for i := range 300 {
				n := random.IntN(1 << (4 + random.IntN(10)))
				if i%40 == 20 && segmentBytes > 4<<20 {
					n = random.IntN(3 << 20)
				}
				runs = append(runs, appendExpected(t, l.Shard(record.Shard(random.IntN(3))), n))
				if i%50 == 0 {
					if err := runs[i].shard.Compact(runs[i].info.Index - 1); err != nil { // adds markers
						t.Fatal(err)
					}
				}
			}
			waitUntilIdle(t, l)
			size := int64(0)
			for _, info := range l.Segments() {
				size += info.Bytes
			}
			before := l.Stats()
			for i := range runs {
				runs[i].check(t)
			}
			after := l.Stats()
			if after.DiskReads != before.DiskReads || after.Extents.Hits != int64(len(runs)) || after.Extents.Bytes > size*5/4 {
				t.Errorf("%d single reads, %+v of %d bytes in %d segments", after.DiskReads-before.DiskReads, after.Extents, size, after.Segments)
			}
			for i := range runs {
				r := &runs[i]
				b, f, err := r.shard.Read(r.info.Index, r.info.Position, 0, uint32(len(r.batch)))
				if err != nil || !bytes.Equal(b, r.batch) {
					t.Fatal(err)
				}
				f.Release()
			}
			checkBounds(t, l)
		})
	}
}

// Errors for missing entries are the same as those of Read, whether or not an extent covers the position.
func TestReadSequentialOfMissingEntries(t *testing.T) {
	l := open(t, testConfig(vfs.NewMem()))
	runs := lagReaders(t, l, 30, 5000)
	for range 2 {
		r := &runs[7]
		for what, ask := range map[string]func(read func(record.Index, record.Position, uint32, uint32) ([]byte, *frame.Frame, error)) error{
			"another entry": func(read func(record.Index, record.Position, uint32, uint32) ([]byte, *frame.Frame, error)) error {
				_, _, err := read(r.info.Index+1, r.info.Position, 0, uint32(len(r.batch)))
				return err
			},
			"beyond the batches": func(read func(record.Index, record.Position, uint32, uint32) ([]byte, *frame.Frame, error)) error {
				_, _, err := read(r.info.Index, r.info.Position, 1, uint32(len(r.batch)))
				return err
			},
			"between records": func(read func(record.Index, record.Position, uint32, uint32) ([]byte, *frame.Frame, error)) error {
				_, _, err := read(r.info.Index, r.info.Position+512, 0, uint32(len(r.batch)))
				return err
			},
			"another segment": func(read func(record.Index, record.Position, uint32, uint32) ([]byte, *frame.Frame, error)) error {
				_, _, err := read(r.info.Index, segment.PositionAt(99, 4096), 0, uint32(len(r.batch)))
				return err
			},
		} {
			alone, on := ask(r.shard.Read), ask(r.shard.ReadSequential)
			if alone == nil || on == nil || alone.Error() != on.Error() {
				t.Errorf("%s: Read says %v, ReadOn %v", what, alone, on)
			}
		}
		r.check(t)
	}
	if _, f, err := l.Shard(2).ReadSequential(1, runs[0].info.Position, 0, 10); !errors.Is(err, record.ErrCorrupt) {
		t.Errorf("another shard's entry: %v", err)
		f.Release()
	}
}

// Only reads of a damaged record return an error, with its position; other records of the extent are readable.
func TestReadSequentialFindsDamage(t *testing.T) {
	for name, at := range map[string]int64{"header": 40, "payload": 1000} {
		t.Run(name, func(t *testing.T) {
			config := testConfig(vfs.NewMem())
			config.SegmentBytes = 4 << 20
			l := open(t, config)
			runs := lagReaders(t, l, 100, 3000)
			bad := &runs[50]
			number, offset := segment.SplitPosition(bad.info.Position)
			f, err := config.FS.OpenReadWrite(segmentPath(number), vfs.WriteCategoryUnspecified)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := f.WriteAt([]byte{0xff, 0xfe}, offset+at); err != nil {
				t.Fatal(err)
			}
			if err := f.Close(); err != nil {
				t.Fatal(err)
			}
			for range 2 {
				for i := range runs {
					if r := &runs[i]; r != bad {
						r.check(t)
						continue
					}
					_, _, err := bad.read()
					corrupt, ok := errors.AsType[*CorruptError](err)
					if !ok || corrupt.File != segmentPath(number) || corrupt.Offset != offset {
						t.Errorf("the damaged one: %v", err)
					}
				}
			}
			if stats := l.Stats(); stats.Extents.Hits != 198 || stats.DiskReads != 2 {
				t.Errorf("%d reads of single entries, %+v", stats.DiskReads, stats.Extents)
			}
		})
	}
}

// slowReads returns a disk in memory whose segment reads each wait for a value from on.
func slowReads(on func(op errorfs.Op)) (FS, *atomic.Int64) {
	var reads atomic.Int64
	return errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, ".segment") {
			reads.Add(1)
			on(op)
		}
		return nil
	})), &reads
}

// Concurrent readers of an extent share one read.
func TestReadersShareALoad(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs, reads := slowReads(func(errorfs.Op) { time.Sleep(100 * time.Millisecond) })
		config := testConfig(fs)
		config.SegmentBytes, config.ReadBytes = 4<<20, 1<<20 // no memory to read ahead
		l := open(t, config)
		runs := lagReaders(t, l, 100, 3000)
		before, start := reads.Load(), time.Now()
		done := make(chan struct{})
		for i := range runs {
			go func() {
				runs[i].check(t)
				done <- struct{}{}
			}()
			if i == 0 {
				synctest.Wait() // the first one reads
			}
		}
		for range runs {
			<-done
		}
		if n, elapsed := reads.Load()-before, time.Since(start); n != 1 || elapsed != 100*time.Millisecond {
			t.Errorf("%d reads in %s", n, elapsed)
		}
	})
}

// The following extents are read ahead, also across segments.
func TestReadAhead(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := open(t, testConfig(vfs.NewMem()))
		runs := lagReaders(t, l, 300, 3000)
		if n := l.Stats().Segments; n < 15 {
			t.Fatalf("%d segments", n)
		}
		for i := range runs {
			runs[i].check(t)
			synctest.Wait()
			number, _ := segment.SplitPosition(runs[i].info.Position)
			if loaded := l.Stats().Extents.Loaded; loaded != min(number+prefetchExtents, int64(l.Stats().Segments)) {
				t.Fatalf("%d extents after a read in segment %d", loaded, number)
			}
		}
		checkBounds(t, l)
	})
}

// Concurrent readers stay within the memory limit, and evictions do not affect data they hold.
func TestExtentsAreBounded(t *testing.T) {
	config := testConfig(vfs.NewMem())
	config.SegmentBytes, config.ReadBytes = 1<<20, 2<<20
	l := open(t, config)
	runs := lagReaders(t, l, 3000, 3000)
	held, f, err := runs[0].read()
	if err != nil {
		t.Fatal(err)
	}
	defer f.Release()
	done := make(chan struct{})
	for reader := range 8 {
		go func() {
			random := rand.New(rand.NewPCG(1, uint64(reader)))
			for range 50 {
				at := random.IntN(len(runs) - 50)
				for i := range random.IntN(50) {
					runs[at+i].check(t)
				}
				checkBounds(t, l)
			}
			done <- struct{}{}
		}()
	}
	for range 8 {
		<-done
	}
	if !bytes.Equal(held, runs[0].batch) {
		t.Error("what a reader holds has changed")
	}
	t.Logf("%+v", l.Stats().Extents)
}

// The least recently used extent is evicted first; extents about to be read count as used.
func TestOldestExtentIsEvicted(t *testing.T) {
	config := testConfig(vfs.NewMem())
	config.SegmentBytes, config.ReadBytes = 16<<20, 3<<20
	l := open(t, config)
	runs := lagReaders(t, l, 12, 1_000_000) // one per extent
	a := l.readAhead
	load := func(i int) {
		pos := runs[i].info.Position
		e := a.addExtent(pos, pos+record.Position(segment.AlignUp(segment.HeaderBytes+int64(runs[i].info.Bytes))), extentBytes, 0)
		a.load(e)
	}
	checkCached := func(want ...int) {
		t.Helper()
		checkBounds(t, l)
		for i := range runs {
			a.mu.Lock()
			if found := a.extents.find(runs[i].info.Position) != nil; found != slices.Contains(want, i) {
				t.Errorf("extent %d is cached: %v, want %d", i, found, want)
			}
			a.mu.Unlock()
		}
	}
	for _, i := range []int{0, 2, 4} {
		load(i)
	}
	checkCached(0, 2, 4)
	if _, known := a.promote(runs[0].info.Position, 1); !known {
		t.Error("extent 0 is not known")
	}
	load(6)
	checkCached(0, 4, 6)
	a.mu.Lock()
	a.touch(a.extents.find(runs[4].info.Position))
	a.mu.Unlock()
	load(8)
	checkCached(4, 6, 8)
	load(10)
	checkCached(4, 8, 10)
}

// If extents are evicted unused, runs are read one by one until extents pay off again.
func TestThrashing(t *testing.T) {
	config := testConfig(vfs.NewMem())
	config.SegmentBytes, config.ReadBytes = 1<<20, 2<<20
	l := open(t, config)
	runs := lagReaders(t, l, 3000, 3000)
	random := rand.New(rand.NewPCG(1, 1))
	for range 200 {
		runs[random.IntN(len(runs))].check(t)
	}
	before := l.Stats()
	for range 160 {
		runs[random.IntN(len(runs))].check(t)
	}
	after := l.Stats()
	if loaded, alone := after.Extents.Loaded-before.Extents.Loaded, after.DiskReads-before.DiskReads; loaded > 12 || alone < 100 {
		t.Errorf("%d extents for 160 readers of one run each, %d runs alone", loaded, alone)
	}
	for range 10 {
		for i := range runs {
			runs[i].check(t)
		}
	}
	before = l.Stats()
	for i := range runs {
		runs[i].check(t)
	}
	if after := l.Stats(); after.DiskReads != before.DiskReads {
		t.Errorf("%d of %d runs were read alone by who reads all", after.DiskReads-before.DiskReads, len(runs))
	}
}

// Extents never contain unsynced records, however small the tail cache is.
func TestExtentsAreDurable(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		config := testConfig(vfs.NewMem())
		config.SegmentBytes = 4 << 20
		l, hold, release := newHeldSyncLog(t, config)
		runs := lagReaders(t, l, 10, 3000)
		hold()
		for range 10 {
			runs = append(runs, appendExpected(t, l.Shard(1), 3000))
			synctest.Wait()
		}
		for i := range runs {
			runs[i].check(t)
			checkBounds(t, l)
		}
		if stats := l.Stats(); stats.Extents.Hits != 10 || stats.DiskReads != 0 {
			t.Errorf("%d reads of single entries, %+v", stats.DiskReads, stats.Extents)
		}
		release()
		release()
		waitUntilIdle(t, l)
		for i := range runs {
			runs[i].check(t)
			checkBounds(t, l)
		}
	})
}

// The memory is released when there are no lagging readers.
func TestIdleExtentsAreReleased(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := open(t, testConfig(vfs.NewMem()))
		runs := lagReaders(t, l, 400, 3000)
		for range 10 {
			runs[0].check(t)
			time.Sleep(readAheadIdleTimeout / 2)
		}
		if stats := l.Stats().Extents; stats.Loaded != 1+prefetchExtents || stats.Memory == 0 {
			t.Errorf("while in use: %+v", stats)
		}
		time.Sleep(2 * readAheadIdleTimeout)
		if stats := l.Stats().Extents; stats.Memory != 0 {
			t.Errorf("when idle: %+v", stats)
		}
		runs[0].check(t)
		time.Sleep(3 * readAheadIdleTimeout)
		if stats := l.Stats().Extents; l.readAhead.pool.Bytes() != 0 || stats.Loaded != 2*(1+prefetchExtents) {
			t.Errorf("the second time: %+v", stats)
		}
	})
}

// A reader of a few small runs, such as the upload of a quiet topic, must not take the extents from later readers.
func TestThrashingIsForgotten(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		config := testConfig(vfs.NewMem())
		config.SegmentBytes, config.ReadBytes = 1<<20, 2<<20
		l := open(t, config)
		runs := lagReaders(t, l, 3000, 3000)
		random := rand.New(rand.NewPCG(1, 1))
		for range 200 {
			runs[random.IntN(len(runs))].check(t)
		}
		if l.Stats().DiskReads == 0 {
			t.Fatal("the scattered reads still load extents")
		}
		time.Sleep(3 * readAheadIdleTimeout)
		wantDiskReads(t, l, runs[:500], 0)
	})
}

// Close waits for reads in flight, unless the disk hangs.
func TestCloseDuringALoad(t *testing.T) {
	for _, hangs := range []bool{false, true} {
		t.Run(fmt.Sprint("hangs=", hangs), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				var slow atomic.Bool
				stop := make(chan struct{})
				fs, _ := slowReads(func(errorfs.Op) {
					if slow.Load() {
						<-stop
					}
				})
				l := open(t, testConfig(fs))
				runs := lagReaders(t, l, 100, 3000)
				slow.Store(true)
				read, closed := make(chan error), make(chan error, 1)
				go func() {
					_, f, err := runs[0].read()
					if err == nil {
						f.Release()
					}
					read <- err
				}()
				synctest.Wait()
				start := time.Now()
				go func() { closed <- l.Close() }()
				synctest.Wait()
				if len(closed) != 0 {
					t.Error("the log was closed while its file was read")
				}
				if !hangs {
					close(stop)
				}
				if err := <-closed; err != nil {
					t.Error(err)
				}
				if elapsed := time.Since(start); hangs != (elapsed == defaultHangTimeout) {
					t.Errorf("closing took %s", elapsed)
				}
				if hangs {
					close(stop)
				}
				if err := <-read; !errors.Is(err, ErrClosed) {
					t.Errorf("a reader of a closed log: %v", err)
				}
				synctest.Wait()
				if memory := l.Stats().Extents.Memory; memory != 0 {
					t.Errorf("%d bytes are left", memory)
				}
			})
		})
	}
}

// Entries of a removed segment are not found, even if they were cached.
func TestRemovedExtents(t *testing.T) {
	l := open(t, testConfig(vfs.NewMem()))
	runs := lagReaders(t, l, 100, 3000)
	runs[0].check(t)
	if err := l.Shard(1).Compact(99); err != nil {
		t.Fatal(err)
	}
	if err := l.Remove(1); err != nil {
		t.Fatal(err)
	}
	if _, _, err := runs[0].read(); !errors.Is(err, ErrNotFound) {
		t.Errorf("an entry of a removed segment: %v", err)
	}
	runs[99].check(t)
}

// Nothing is cached if ReadBytes is negative.
func TestNoExtents(t *testing.T) {
	config := testConfig(vfs.NewMem())
	config.ReadBytes = -1
	l := open(t, config)
	runs := lagReaders(t, l, 50, 3000)
	for i := range runs {
		runs[i].check(t)
	}
	if stats := l.Stats(); stats.Extents != (ExtentStats{}) || stats.DiskReads != 50 {
		t.Errorf("%+v", stats)
	}
	config.Dir, config.ReadBytes = "other", 1<<20-1
	if _, err := Open(config); err == nil {
		t.Error("less than an extent was accepted")
	}
}

// The kernel keeps what consumers have read, although the writes bypass it.
func TestExtentsUseThePageCache(t *testing.T) {
	config, disk := directConfig(vfs.NewMem())
	config.SegmentBytes = 8 << 20
	l := open(t, config)
	var runs []run
	for _, n := range []int{100, 700_000, 700_000, 3_000_000, 10, 2_000_000} {
		runs = append(runs, appendExpected(t, l.Shard(1), n))
	}
	waitUntilIdle(t, l)
	for i := range runs {
		runs[i].check(t)
	}
	if disk.direct.Load() == 0 || disk.reads.Load() > 0 || l.Stats().Extents.Hits != int64(len(runs)) {
		t.Errorf("%d writes and %d reads past the page cache, %+v", disk.direct.Load(), disk.reads.Load(), l.Stats().Extents)
	}
}

// The same on a real disk.
func TestExtentsOnRealDisk(t *testing.T) {
	config := testConfig(OSFS())
	config.Dir, config.SegmentBytes, config.Direct = t.TempDir(), 2<<20, true
	l := open(t, config)
	var runs []run
	random := rand.New(rand.NewPCG(1, 1))
	for range 200 {
		runs = append(runs, appendExpected(t, l.Shard(1), random.IntN(1<<(7+random.IntN(12)))))
	}
	waitUntilIdle(t, l)
	for i := range runs {
		runs[i].check(t)
	}
	if stats := l.Stats(); stats.DiskReads != 0 || stats.Extents.Hits != int64(len(runs)) {
		t.Errorf("%d reads of single entries, %+v", stats.DiskReads, stats.Extents)
	}
	noError(t, l.CheckSegment(t.Context(), 1, func(int) error { return nil }))
	if !l.direct.Load() || l.noDirectReads.Load() {
		text := "\n*** NOT TESTED: READING PAST THE PAGE CACHE; this file system has no O_DIRECT: set TMPDIR to one that has ***\n"
		if os.Getenv("CI") == "true" {
			t.Fatal(text)
		}
		fmt.Fprint(os.Stderr, text)
		t.Skip(text)
	}
}
