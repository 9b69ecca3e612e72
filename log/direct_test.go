package log

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

var errMisaligned = errors.New("misaligned write past the page cache")

// strictDisk is a VectorFS that checks the alignment of direct I/O. It can reject direct I/O when a file is
// opened or written.
type strictDisk struct {
	FS
	refuseOpen, refuseWrite, refuseRead atomic.Bool
	direct, buffers, reads              atomic.Int64 // direct writes, their buffers, and direct reads
}

func (d *strictDisk) Vector(file vfs.File) VectorFile {
	return &strictFile{plainFile: plainFile{file}, disk: d}
}

type strictFile struct {
	plainFile
	disk   *strictDisk
	direct bool
}

func (f *strictFile) SetDirect(on bool) (int, error) {
	if on && f.disk.refuseOpen.Load() {
		return 1, fmt.Errorf("strict disk: %w", errors.ErrUnsupported)
	}
	f.direct = on
	return segment.Align, nil
}

func (f *strictFile) WriteVector(buffers [][]byte, offset int64) error {
	if f.direct {
		if f.disk.refuseWrite.Load() {
			return fmt.Errorf("strict disk: %w", syscall.EINVAL)
		}
		at := offset
		for i, b := range buffers {
			if at%segment.Align != 0 || len(b)%segment.Align != 0 || len(b) == 0 || dataPointer(b)%segment.Align != 0 {
				return fmt.Errorf("buffer %d of %d bytes at %x for offset %d: %w", i, len(b), dataPointer(b), at, errMisaligned)
			}
			at += int64(len(b))
		}
		f.disk.direct.Add(1)
		f.disk.buffers.Add(int64(len(buffers)))
	}
	return f.plainFile.WriteVector(buffers, offset)
}

func (f *strictFile) WriteVectorSync(buffers [][]byte, offset int64) error {
	return writeThenSync(f, buffers, offset)
}

func (f *strictFile) ReadAt(b []byte, offset int64) (int, error) {
	if f.direct {
		if f.disk.refuseRead.Load() {
			return 0, fmt.Errorf("strict disk: %w", syscall.EINVAL)
		}
		if offset%segment.Align != 0 || len(b)%segment.Align != 0 || dataPointer(b)%segment.Align != 0 {
			return 0, fmt.Errorf("%d bytes to %x from %d: %w", len(b), dataPointer(b), offset, errMisaligned)
		}
		f.disk.reads.Add(1)
	}
	return f.plainFile.ReadAt(b, offset)
}

// directConfig is testConfig with direct I/O on a strict disk.
func directConfig(fs FS) (Config, *strictDisk) {
	disk := &strictDisk{FS: fs}
	config := testConfig(disk)
	config.Direct = true
	return config, disk
}

// A writeBuffer contains the records and their padding in order, aligned as required, and does not copy large
// aligned records.
func TestWriteBuffer(t *testing.T) {
	pool := frame.NewPool(1 << 20)
	memory := pool.Get(4 << 20)
	random := rand.New(rand.NewPCG(1, 1))
	for i := range memory.Bytes() {
		memory.Bytes()[i] = byte(1 + random.IntN(255))
	}
	g := newWriteBuffer(scratchBytes)
	rapid.Check(t, func(rt *rapid.T) {
		alignment := rapid.SampledFrom([]int{1, 4, segment.Align}).Draw(rt, "alignment")
		var want, written []byte
		flush := func() {
			at := g.offset
			for i, b := range g.buffers {
				if at%int64(alignment) != 0 || len(b)%alignment != 0 || dataPointer(b)%uintptr(alignment) != 0 || len(b) == 0 {
					rt.Fatalf("buffer %d of %d bytes for offset %d, alignment %d", i, len(b), at, alignment)
				}
				at += int64(len(b))
				written = append(written, b...)
			}
			if at != g.offset+g.bytes || len(g.buffers) > maxBuffers {
				rt.Fatalf("%d bytes in %d buffers, said to be %d", at-g.offset, len(g.buffers), g.bytes)
			}
			g.reset(at)
		}
		g.reset(segment.Align * rapid.Int64Range(0, 100).Draw(rt, "offset"))
		for range rapid.IntRange(1, 20).Draw(rt, "records") {
			n := rapid.OneOf(rapid.IntRange(1, 5000), rapid.IntRange(maxCopiedRecord, 600<<10)).Draw(rt, "bytes")
			from := rapid.OneOf(rapid.Just(0), rapid.IntRange(0, 5000)).Draw(rt, "from")
			data, size := memory.Bytes()[from:from+n], segment.AlignUp(int64(n))
			want = append(append(want, data...), make([]byte, size-int64(n))...)
			used := g.used
			for data, size = g.add(data, size, alignment); size > 0; data, size = g.add(data, size, alignment) {
				flush()
				used = 0
			}
			if from == 0 && n > maxCopiedRecord && g.used-used > segment.Align {
				rt.Fatalf("%d of %d bytes were copied", g.used-used, n)
			}
		}
		flush()
		if !bytes.Equal(written, want) {
			rt.Fatal("what was gathered is not what was given")
		}
	})
}

// All queued records are written with one call and one sync.
func TestQueuedRecordsAreOneWrite(t *testing.T) {
	for _, direct := range []bool{false, true} {
		t.Run(fmt.Sprint("direct=", direct), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				config, _ := directConfig(vfs.NewMem())
				config.Direct, config.SegmentBytes = direct, 4<<20
				l, hold, release := newHeldSyncLog(t, config)
				s := l.Shard(1)
				appendAll(t, s, entry(1, 1, 10))
				hold()
				appendAll := func(entries ...Entry) {
					if err := s.Append(entries); err != nil {
						t.Fatal(err)
					}
					synctest.Wait()
				}
				appendAll(entry(2, 1, 10)) // waits for its sync
				for i := record.Index(3); i < 12; i++ {
					appendAll(entry(i, 1, 50_000*int(i%3)+100))
				}
				before := l.Stats()
				release()
				release()
				after := l.Stats()
				if after.Writes != before.Writes+1 || after.Records != before.Records+9 || s.Durable() != 11 {
					t.Errorf("%d writes of %d records, durable %d", after.Writes-before.Writes, after.Records-before.Records, s.Durable())
				}
			})
		})
	}
}

// warnings collects log messages.
type warnings struct {
	mu    sync.Mutex // guards lines
	lines []string
}

func (w *warnings) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lines = append(w.lines, string(b))
	return len(b), nil
}

func (w *warnings) about(text string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := 0
	for _, line := range w.lines {
		if strings.Contains(line, text) {
			n++
		}
	}
	return n
}

// If the file system rejects direct I/O, the log uses the page cache and logs that once.
func TestRefusedDirectWrites(t *testing.T) {
	for name, refuse := range map[string]func(*strictDisk){
		"when a file is opened":  func(d *strictDisk) { d.refuseOpen.Store(true) },
		"when a file is written": func(d *strictDisk) { d.refuseWrite.Store(true) },
	} {
		for _, late := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, late=%v", name, late), func(t *testing.T) {
				config, disk := directConfig(vfs.NewMem())
				warned := &warnings{}
				config.Logger = slog.New(slog.NewTextHandler(warned, nil))
				if !late {
					refuse(disk)
				}
				l := open(t, config)
				s := l.Shard(1)
				var entries []Entry
				for i := range record.Index(80) {
					if i == 40 {
						refuse(disk)
					}
					entries = append(entries, entry(i+1, 1, int(i)*500))
					appendAll(t, s, entries[i])
				}
				if l.Stats().Direct || warned.about("direct I/O") != 1 {
					t.Errorf("direct %v, %d warnings", l.Stats().Direct, warned.about("direct I/O"))
				}
				if direct := disk.direct.Load() > 0; direct != late {
					t.Errorf("writes past the page cache: %d", disk.direct.Load())
				}
				if err := l.Close(); err != nil {
					t.Fatal(err)
				}
				l = open(t, config)
				for _, e := range entries {
					wantPin(t, l.Shard(1), e)
				}
			})
		}
	}
}

// With direct I/O, small groups are followed by zeros, which the next ones overwrite. Large groups are not, and neither are
// any with the page cache.
func TestZeroAhead(t *testing.T) {
	for _, test := range []struct {
		direct bool
		bytes  int
		steps  int64 // until the segment is full
	}{{true, 10, 4}, {true, zeroAheadGroup, 0}, {false, 10, 0}} {
		t.Run(fmt.Sprintf("direct=%v,bytes=%d", test.direct, test.bytes), func(t *testing.T) {
			config, _ := directConfig(vfs.NewMem())
			config.Direct, config.SegmentBytes = test.direct, 4*(zeroAheadBytes+segment.Align)
			l := open(t, config)
			var all []Entry
			for i := record.Index(1); l.Active() < 2; i++ {
				e := entry(i, 1, test.bytes)
				all = append(all, e)
				appendAll(t, l.Shard(1), e)
				if zeroed := l.Stats().BytesZeroed; l.Active() == 1 && zeroed > test.steps*zeroAheadBytes {
					t.Fatalf("%d bytes were zeroed for %d entries", zeroed, i)
				}
			}
			stats := l.Stats()
			if first := stats.BytesZeroed / zeroAheadBytes; test.steps > 0 && first < test.steps-1 || test.steps == 0 && first > 0 {
				t.Errorf("%d bytes were zeroed", stats.BytesZeroed)
			}
			if stats.Syncs < int64(len(all)) {
				t.Errorf("%d syncs for %d entries", stats.Syncs, len(all))
			}
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
			l = open(t, config)
			for _, e := range all {
				wantPin(t, l.Shard(1), e)
			}
		})
	}
}

// A real disk, which may reject direct I/O, with frames as the sequencer and the transport create them.
func TestDirectOnRealDisk(t *testing.T) {
	pool := frame.NewPool(1 << 20)
	config := testConfig(OSFS())
	config.Dir, config.Pool, config.SegmentBytes, config.Direct = t.TempDir(), pool, 2<<20, true
	l := open(t, config)
	var all []Entry
	random := rand.New(rand.NewPCG(1, 1))
	for i := record.Index(1); i < 200; {
		var group []Entry
		for range 1 + random.IntN(5) {
			e := entry(i, 1, random.IntN(1<<(7+random.IntN(12))))
			all = append(all, e)
			var f *frame.Frame
			if prefix := randomHeaderRoom(random); prefix == 0 {
				f = pool.GetWithPrefix(HeaderBytes, len(e.Payload))
				e.Payload = f.Bytes()[:copy(f.Bytes(), e.Payload)]
			} else { // one of several entries in a message
				f = pool.Get(prefix + len(e.Payload))
				e.Payload = f.Bytes()[prefix:][:copy(f.Bytes()[prefix:], e.Payload)]
			}
			e.Frame = f
			group = append(group, e)
			i++
		}
		appendAll(t, l.Shard(1), group...)
		for _, e := range group {
			e.Frame.Release()
		}
	}
	t.Logf("%+v", l.Stats())
	for range 2 {
		for _, e := range all {
			wantPin(t, l.Shard(1), e)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		config.Direct = !config.Direct
		l = open(t, config)
	}
}

// randomHeaderRoom returns the offset of an entry's payload in its frame; 0 means that the entry has its own
// frame.
func randomHeaderRoom(random *rand.Rand) int { return []int{0, 64, 700}[random.IntN(3)] }

// Removed segments are not reused because an old batch of another partition at the same position could pass all
// checks of a new record whose own batch did not reach the disk. With zeros there, the checks fail.
func TestOldRecordWouldPassChecks(t *testing.T) {
	mine, other := command(7, 1, 3000, 1), command(7, 1, 3000, 2) // the same offset in two partitions
	torn := bytes.Clone(mine)
	copy(torn, other[:len(other)-record.FooterBytes(1, 0)])
	if err := record.CheckEntry(torn); err != nil {
		t.Fatalf("recovery detects this, so segments could be reused without zeroing them: %v", err)
	}
	clear(torn[:512])
	if err := record.CheckEntry(torn); err == nil {
		t.Fatal("zeros pass for a batch")
	}
}
