package log

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/internal/testkit/fulldisk"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// TestFullDiskWaits fills the disk while entries are appended, with and without preallocation. Writes wait until
// there is space, and nothing fails.
func TestFullDiskWaits(t *testing.T) {
	for _, free := range []int64{0, 1000, 70 << 10} {
		t.Run(fmt.Sprint(free, " bytes free"), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				disk := fulldisk.New(vfs.NewMem(), 1<<20)
				config := testConfig(disk)
				config.Fatal = func(err error) { t.Errorf("the log ended: %v", err) }
				l := open(t, config)
				s := l.Shard(1)
				appendAll(t, s, entry(1, 1, 100))
				disk.Fill(free)
				var all []Entry
				for i := record.Index(2); i <= 40; i++ {
					all = append(all, entry(i, 1, 9000))
				}
				if err := s.Append(all); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Hour)
				if s.Durable() >= 40 || l.AvailableBytes() != 0 || !errors.Is(l.CheckSpace(), syscall.ENOSPC) {
					t.Errorf("durable up to %d, space for %d bytes, writable: %v", s.Durable(), l.AvailableBytes(), l.CheckSpace())
				}
				disk.Fill(-1)
				if err := s.WaitDurable(40); err != nil {
					t.Fatal(err)
				}
				time.Sleep(2 * time.Second)
				if err := l.CheckSpace(); err != nil || l.AvailableBytes() == 0 {
					t.Errorf("with free space again: %v", err)
				}
				for i, e := range all {
					wantPin(t, s, e)
					if i%10 == 0 {
						appendAll(t, s, entry(s.Last()+1, 1, 100))
					}
				}
			})
		})
	}
}

// TestCloseOnFullDisk closes a log whose entries wait for space; they were never acknowledged.
func TestCloseOnFullDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disk := fulldisk.New(vfs.NewMem(), 1<<20)
		config := testConfig(disk)
		config.Fatal = func(err error) { t.Errorf("the log ended: %v", err) }
		l, err := Open(config)
		if err != nil {
			t.Fatal(err)
		}
		appendAll(t, l.Shard(1), entry(1, 1, 100))
		disk.Fill(0)
		for i := record.Index(2); i <= 40; i++ {
			if err := l.Shard(1).Append([]Entry{entry(i, 1, 9000)}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Minute)
		durable := l.Shard(1).Durable()
		if err := l.Close(); err != nil {
			t.Error(err)
		}
		l = open(t, config) // the disk is still full
		if found := l.Shard(1).Last(); found < durable {
			t.Errorf("%d entries were durable, the next start found %d", durable, found)
		}
	})
}

// TestBallast fills the disk. Writes through the ballast's file system succeed, others fail, and the ballast is
// restored later.
func TestBallast(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disk := fulldisk.New(vfs.NewMem(), 4<<30)
		b := OpenBallast(disk, "ballast", slog.New(slog.DiscardHandler))
		const size = maxBallastFiles * ballastFileBytes
		if taken := 4<<30 - disk.Free(); taken != size {
			t.Fatalf("the ballast takes %d bytes, want %d", taken, size)
		}
		disk.Fill(0)
		write := func(fs vfs.FS, name string, bytes int) error {
			f, err := fs.Create(name, "pebble-memtable-flush")
			if err != nil {
				return err
			}
			_, err = f.Write(make([]byte, bytes))
			return errors.Join(err, f.Close())
		}
		if err := write(disk, "other", 1); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("the disk is not full: %v", err)
		}
		for i := range 3 {
			if err := write(b.FS(false), fmt.Sprint("flush", i), size/4); err != nil {
				t.Errorf("flush %d: %v", i, err)
			}
		}
		if err := write(b.FS(false), "too much", size/2); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("more than there is: %v", err)
		}
		waited := make(chan error, 1)
		go func() { waited <- write(b.FS(true), "waits", size/2) }()
		time.Sleep(time.Minute)
		if len(waited) > 0 {
			t.Errorf("did not wait for space: %v", <-waited)
		}
		disk.Fill(-1)
		if err := <-waited; err != nil {
			t.Error(err)
		}
		time.Sleep(time.Minute)
		if names, err := disk.List("ballast"); err != nil || len(names) != maxBallastFiles {
			t.Errorf("%d pieces of the ballast came back, %v", len(names), err)
		}
		disk.Fill(0)
		for b.deleteOne() {
		}
		disk.Fill(0)
		go func() { waited <- write(b.FS(true), "given up", size) }()
		time.Sleep(time.Second)
		if err := b.Close(); err != nil {
			t.Error(err)
		}
		if err := <-waited; !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("waiting for space when the ballast is closed: %v", err)
		}
	})
}

// TestSmallBallast checks the ballast of a small disk and that of a disk that is full from the start.
func TestSmallBallast(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disk := fulldisk.New(vfs.NewMem(), 256<<20)
		open := func() *Ballast {
			b := OpenBallast(disk, "ballast", slog.New(slog.DiscardHandler))
			t.Cleanup(func() { _ = b.Close() }) // it cannot fail
			return b
		}
		open()
		if taken := 256<<20 - disk.Free(); taken != ballastFileBytes {
			t.Errorf("%d bytes of 256 MiB", taken)
		}
		disk.Fill(0)
		f, err := open().FS(false).Create("vote", vfs.WriteCategoryUnspecified)
		if err == nil {
			_, err = io.WriteString(f, "somebody")
		}
		if err != nil {
			t.Errorf("a start on a full disk: %v", err)
		}
	})
}

// TestIndexOnFullDisk fills the disk, including the ballast, under an index. The index still accepts and returns
// rows and flushes them when there is space. If it is closed on the full disk, flushed rows are not lost.
func TestIndexOnFullDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disk := fulldisk.New(vfs.NewMem(), 1<<30)
		fatal := func(err error) { t.Errorf("the index failed: %v", err) }
		start := func() (*Ballast, *index.Index) {
			b := OpenBallast(disk, "ballast", slog.New(slog.DiscardHandler))
			x, err := index.Open(index.Config{FS: b.FS(true), Dir: "index", Fatal: fatal})
			if err != nil {
				t.Fatal(err)
			}
			return b, x
		}
		put := func(x *index.Index, at record.Index) {
			batch := x.NewBatch()
			defer batch.Close()
			batch.Put(1, []byte{byte(at)}, make([]byte, 1000))
			batch.SetApplied(1, at)
			if err := batch.Commit(); err != nil {
				t.Fatal(err)
			}
		}
		b, x := start()
		put(x, 1)
		if err := x.Flush(); err != nil {
			t.Fatal(err)
		}
		disk.Fill(0)
		put(x, 2)
		if err := x.Flush(); err != nil { // uses the ballast
			t.Fatal(err)
		}
		for b.deleteOne() {
			disk.Fill(0)
		}
		put(x, 3)
		flushed := make(chan error, 1)
		go func() { flushed <- x.Flush() }()
		time.Sleep(time.Minute)
		if applied, err := x.Applied(1); err != nil || applied != 3 || len(flushed) > 0 {
			t.Errorf("applied %d, %v, %d flushed", applied, err, len(flushed))
		}
		disk.Fill(-1)
		if err := <-flushed; err != nil {
			t.Error(err)
		}
		for b.deleteOne() {
		}
		disk.Fill(0)
		put(x, 4)
		for _, err := range []error{b.Close(), x.Close()} {
			if err != nil {
				t.Error(err)
			}
		}
		disk.Fill(1 << 20)
		b, x = start()
		if applied, err := x.Applied(1); err != nil || applied != 3 {
			t.Errorf("applied %d after a start on a full disk, %v", applied, err)
		}
		for _, err := range []error{b.Close(), x.Close()} {
			if err != nil {
				t.Error(err)
			}
		}
	})
}

// reservingFS is a disk of 100 GiB, of which 20 are used, 10 are free and the rest is reserved.
type reservingFS struct{ vfs.FS }

func (reservingFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: 100 << 30, UsedBytes: 20 << 30, AvailBytes: 10 << 30}, nil
}

// Reserved blocks must not make a disk that df shows as a third empty raise an alert.
func TestDiskSizeLeavesOutReservedBlocks(t *testing.T) {
	l := open(t, testConfig(reservingFS{vfs.NewMem()}))
	if total, free := l.DiskSize(); total != 30<<30 || free != 10<<30 {
		t.Errorf("%d of %d GiB are free", free>>30, total>>30)
	}
}

// A development node must start on a small tmpfs.
func TestUnreservedSegmentMayExceedTheDisk(t *testing.T) {
	config := testConfig(fulldisk.New(vfs.NewMem(), 16<<20))
	config.SegmentBytes = 64 << 20
	if err := config.checkSegmentFits(); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("got %v for a reserved segment, want a full disk", err)
	}
	config.NoReserve = true
	if err := config.checkSegmentFits(); err != nil {
		t.Error(err)
	}
}

// The votes of two shards find the disk full at once, and the faster one releases the last of the ballast.
func TestWritesShareTheLastBallast(t *testing.T) {
	disk := fulldisk.New(vfs.NewMem(), 64<<20)
	b := OpenBallast(disk, "ballast", slog.New(slog.DiscardHandler))
	defer b.Close()
	disk.Fill(0)
	err := (&ballastFS{FS: disk, ballast: b}).retry(func() error {
		_, slower := disk.Create("slower", vfs.WriteCategoryUnspecified)
		if _, err := b.FS(false).Create("faster", vfs.WriteCategoryUnspecified); err != nil {
			t.Fatal(err)
		}
		return slower
	})
	if err != nil {
		t.Errorf("with %d bytes free: %v", disk.Free(), err)
	}
}
