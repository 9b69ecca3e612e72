package tier

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

const readDelay = 30 * time.Millisecond

// A readTest is a tier that only reads, and its store. All slices share one object, with one offset in each block.
type readTest struct {
	blob.Store

	t      *testing.T
	tier   *Tier
	model  builder
	batch  []byte // of each block
	budget int64  // the most that the cache may hold

	rate   int        // the bytes per second that all downloads share; 0 for no limit
	mu     sync.Mutex // guards freeAt
	freeAt time.Time  // of the link

	requests atomic.Int64
}

func newReadTest(t *testing.T, cacheBytes int64, partitions, blocks, valueBytes int) *readTest {
	r := &readTest{t: t, budget: cacheBytes}
	db, err := index.Open(index.Config{FS: vfs.NewMem(), Dir: "index", CacheBytes: 1 << 20, MemtableBytes: 1 << 20, Fatal: func(err error) { t.Error(err) }})
	r.check(err)
	r.tier = &Tier{config: Config{
		Settings: Settings{Store: r, CacheBytes: cacheBytes}, Index: db, Pool: frame.NewPool(cacheBytes),
		Wake: func(record.Partition) {}, Logger: slog.New(slog.DiscardHandler),
	}}
	r.tier.cache.init(r.tier)
	r.tier.ctx, r.tier.cancel = context.WithCancel(t.Context())
	t.Cleanup(func() {
		r.tier.Close()
		r.check(db.Close())
	})
	records := record.NewBuilder()
	records.Add(1, nil, bytes.Repeat([]byte("v"), valueBytes), nil)
	r.batch, err = records.AppendBatch(nil, &record.Codecs{})
	r.check(err)
	for offset := range record.Offset(blocks) {
		r.check(r.model.add(offset, 1, 0, r.batch, record.AppendCommand(nil, 1, []byte("versions"))))
	}
	r.model.finish()
	rows := db.NewBatch()
	defer rows.Close()
	for partition := range partitions {
		s := r.slice(partition)
		rows.Put(1, layout.SliceKey(new(s.Run())), s.Append(nil))
	}
	r.check(rows.Commit())
	return r
}

func (r *readTest) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *readTest) slice(partition int) *layout.Slice {
	s := r.model.slice
	s.Partition, s.Nonce = record.Partition(partition+1), uint64(partition)
	return &s
}

func (r *readTest) GetRange(ctx context.Context, _ string, offset int64, buffer []byte) error {
	if held, _ := r.tier.cache.status(); held > r.budget {
		r.t.Errorf("the cache holds %d bytes, want at most %d", held, r.budget)
	}
	r.requests.Add(1)
	time.Sleep(readDelay)
	if r.rate > 0 {
		blob.NoteProgress(ctx, 0)
	}
	for left := len(buffer); r.rate > 0 && left > 0 && ctx.Err() == nil; left -= 32 << 10 {
		part := min(left, 32<<10)
		r.mu.Lock()
		r.freeAt = time.Now().Add(max(0, time.Until(r.freeAt)) + time.Duration(part)*time.Second/time.Duration(r.rate))
		turn := r.freeAt
		r.mu.Unlock()
		time.Sleep(time.Until(turn))
		blob.NoteProgress(ctx, part)
	}
	copy(buffer, r.model.object[offset:])
	return ctx.Err()
}

// read reads the block at an offset.
func (r *readTest) read(partition int, from, to record.Offset, noWait bool) error {
	got, err := r.tier.Read(r.t.Context(), Request{Shard: 1, Run: new(r.slice(partition).Run()), From: from, To: to, NoWait: noWait})
	if err != nil {
		return err
	}
	defer got.Frame.Release()
	if got.Last != from || !bytes.Equal(got.Batches, r.batch) {
		r.t.Errorf("partition %d has another block at offset %d", partition, from)
	}
	return nil
}

// consume polls the partitions in turn, as fetches do, and pauses after each block.
func (r *readTest) consume(partitions int, pause, limit time.Duration) {
	next, began := make([]record.Offset, partitions), time.Now()
	for left := partitions * len(r.model.blocks); left > 0; time.Sleep(time.Millisecond) {
		for p := range next {
			if next[p] > r.model.slice.Last {
				continue
			}
			if err := r.read(p, next[p], math.MaxInt64, true); !errors.Is(err, ErrLoading) {
				r.check(err)
				next[p], left = next[p]+1, left-1
				time.Sleep(pause)
			}
		}
		if time.Since(began) > limit {
			r.t.Fatalf("the partitions are at %v after %v", next, limit)
		}
	}
}

func TestSequentialReaders(t *testing.T) {
	for _, test := range []struct {
		name               string
		cacheMiB           int64
		partitions, blocks int // of 1 MB each
		pause, limit       time.Duration
		downloads          float64 // of each byte, at most
	}{
		{"one partition reads ahead", 64, 1, 60, 0, 10 * readDelay, 1},
		{"many partitions in a small cache", 8, 40, 4, 0, 2 * time.Second, 1.01},
		{"a slow consumer", 32, 6, 24, time.Second, 3 * time.Minute, 1.05},
		{"a very slow consumer", 32, 6, 24, 20 * time.Second, time.Hour, 1.25},
	} {
		t.Run(test.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				r := newReadTest(t, test.cacheMiB<<20, test.partitions, test.blocks, 1_000_000)
				r.consume(test.partitions, test.pause, test.limit)
				if times := float64(r.tier.downloaded.Load()) / float64(test.partitions*len(r.model.object)); times > test.downloads {
					t.Errorf("each byte was downloaded %.2f times", times)
				}
			})
		})
	}
}

func TestBatchLargerThanTheCache(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newReadTest(t, 1<<20, 3, 2, 3<<20)
		r.budget += int64(frame.ClassSize(len(r.batch)))
		r.consume(3, 0, time.Second)
	})
}

func TestScatteredBlocksTakeTwoRoundTrips(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const count = 20
		r, began := newReadTest(t, 8<<20, count, 50, 30_000), time.Now()
		var readers sync.WaitGroup
		for p := range count {
			readers.Go(func() {
				if err := r.read(p, 7, 8, false); err != nil {
					t.Error(err)
				}
			})
		}
		readers.Wait()
		if took, got := time.Since(began), r.tier.downloaded.Load(); took != 2*readDelay || got > count*blockBytes {
			t.Errorf("downloaded %d bytes in %v", got, took)
		}
	})
}

func TestEveryFlippedByteIsDetected(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newReadTest(t, 1<<20, 1, 1, 20)
		s, object := r.slice(0), r.model.object
		for at := range object {
			object[at] ^= 1 << (at % 8)
			if err := r.read(0, 0, 1, false); (at < int(s.BatchBytes) || at >= int(directoryExtent(s).start)) != errors.Is(err, apierr.ErrStorage) {
				t.Errorf("Read with byte %d flipped: %v", at, err)
			}
			if _, err := ReadCommands(t.Context(), r, 1, s); (at >= int(s.BatchBytes)) != errors.Is(err, ErrDamaged) {
				t.Errorf("ReadCommands with byte %d flipped: %v", at, err)
			}
			object[at] ^= 1 << (at % 8)
			r.tier.cache.drop(func(*piece) bool { return true })
		}
		r.check(r.read(0, 0, 1, false))
	})
}

func TestCheckCoversEveryByte(t *testing.T) {
	b := newReadTest(t, 1<<20, 1, 2, blockBytes/2).model
	for at := range b.object {
		shortened := Check(&b.slice, b.object[:at])
		b.object[at] ^= 1 << (at % 8)
		if flipped := Check(&b.slice, b.object); !errors.Is(flipped, ErrDamaged) || !errors.Is(shortened, ErrDamaged) {
			t.Fatalf("byte %d flipped: %v; cut there: %v", at, flipped, shortened)
		}
		b.object[at] ^= 1 << (at % 8)
	}
	if err := Check(&b.slice, b.object); err != nil || b.slice.Blocks != 2 {
		t.Errorf("the intact slice has %d blocks: %v", b.slice.Blocks, err)
	}
}
