package feed

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

// A testLog is one topic with two partitions of large records.
type testLog struct {
	set           Set
	end           [2]atomic.Int64
	open, fetched atomic.Int64
	broken        atomic.Bool
	value         [maxBacklog / 16]byte
}

type testSource struct {
	log  *testLog
	next []int64
}

func (s *testSource) Close() { s.log.open.Add(-1) }

func (s *testSource) Poll(ctx context.Context, _ int) (records []client.Record, err error) {
	for len(records) == 0 {
		if time.Sleep(time.Millisecond); ctx.Err() != nil || s.log.broken.Load() {
			return nil, client.ErrOutOfRange
		}
		for p := range s.next {
			for ; s.next[p] < s.log.end[p].Load() && len(records) < 3; s.next[p]++ {
				records = append(records, client.Record{Partition: int32(p), Offset: s.next[p], Value: s.log.value[:]})
			}
		}
	}
	s.log.fetched.Add(int64(len(records)))
	return records, nil
}

type testReader struct {
	*Reader
	next [2]int64
}

func (l *testLog) reader(t *testing.T, key string, from [2]int64) *testReader {
	r, err := l.set.Reader(Topic{Key: key, From: from[:], Open: func(from []int64) (Source, error) {
		l.open.Add(1)
		return &testSource{l, from}, nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Close)
	return &testReader{r, from}
}

// read polls once, and checks that the records are the next ones.
func (r *testReader) read(t *testing.T, limit int) error {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	records, err := r.Poll(ctx, limit)
	for i := range records {
		got := &records[i]
		if got.Offset != r.next[got.Partition] || limit > 0 && i >= limit {
			t.Fatalf("record %d is at %d/%d, after %v", i, got.Partition, got.Offset, r.next)
		}
		r.next[got.Partition]++
		got.Offset = -1 // No other reader may see this.
	}
	return err
}

func (l *testLog) drain(t *testing.T, readers ...*testReader) {
	for _, r := range readers {
		for r.next != [2]int64{l.end[0].Load(), l.end[1].Load()} {
			if err := r.read(t, 0); err != nil {
				t.Fatalf("the reader is stuck at %v: %v", r.next, err)
			}
		}
	}
}

func (l *testLog) expectSources(t *testing.T, want int64) {
	t.Helper()
	if time.Sleep(10 * time.Millisecond); l.open.Load() != want {
		t.Fatalf("%d sources are open, want %d", l.open.Load(), want)
	}
}

func TestReadersGetEveryRecordOnce(t *testing.T) {
	for seed := range uint64(50) {
		bubble.Test(t, func(t *testing.T) {
			l, random := &testLog{}, rand.New(rand.NewPCG(seed, 0))
			readers := make([]*testReader, 4)
			for i := range readers {
				readers[i] = l.reader(t, "", [2]int64{})
			}
			for range 500 {
				switch i, n := random.IntN(1+random.IntN(len(readers))), random.IntN(50); {
				case n == 0:
					readers[i].Close()
					readers[i] = l.reader(t, "", readers[random.IntN(len(readers))].next)
				case n < 15:
					l.end[n%2].Add(random.Int64N(4))
				default:
					_ = readers[i].read(t, n%4) // It may be at the end.
				}
			}
			l.drain(t, readers...)
			for _, r := range readers {
				r.Close()
			}
			if open := l.open.Load(); open != 0 {
				t.Fatalf("seed %d: %d sources stay open", seed, open)
			}
		})
	}
}

func TestSlowReaderLeavesAndReturns(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := &testLog{}
		fast, slow := l.reader(t, "", [2]int64{}), l.reader(t, "", [2]int64{})
		l.end[0].Add(10)
		if l.drain(t, fast, slow); l.fetched.Load() != 10 {
			t.Fatalf("10 records took %d fetches", l.fetched.Load())
		}
		l.end[1].Add(1000)
		l.drain(t, fast)
		if l.expectSources(t, 2); slow.members[0].backlog > 2*maxBacklog {
			t.Fatalf("the slow reader holds %d bytes", slow.members[0].backlog)
		}
		l.drain(t, slow)
		l.expectSources(t, 1)
		l.drain(t, l.reader(t, "recreated", [2]int64{}))
		l.expectSources(t, 2)
	})
}

func TestErrorsFollowTheRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := &testLog{}
		readers := []*testReader{l.reader(t, "", [2]int64{}), l.reader(t, "", [2]int64{})}
		l.end[0].Add(5)
		for _, r := range readers {
			l.drain(t, r)
			l.broken.Store(true)
			if err := r.read(t, 0); !errors.Is(err, client.ErrOutOfRange) {
				t.Fatalf("got %v", err)
			}
		}
		l.reader(t, "", readers[0].next)
		l.expectSources(t, 2)
	})
}
