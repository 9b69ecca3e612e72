package tier

import (
	"errors"
	"math"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
)

// replay polls all partitions, as a consumer's fetches do, until it has read some bytes. It returns the
// longest time in which it got nothing.
func (r *readTest) replay(partitions, bytes int, poll time.Duration) (longestGap time.Duration) {
	next, gotAt := make([]record.Offset, partitions), time.Now()
	for bytes > 0 && time.Since(gotAt) < time.Minute && !r.t.Failed() {
		time.Sleep(poll)
		for p := range next {
			for ; next[p] <= r.model.slice.Last; next[p]++ {
				if err := r.read(p, next[p], math.MaxInt64, true); err != nil {
					if !errors.Is(err, ErrLoading) {
						r.t.Error(err)
					}
					break
				}
				bytes, longestGap, gotAt = bytes-len(r.batch), max(longestGap, time.Since(gotAt)), time.Now()
			}
		}
	}
	return max(longestGap, time.Since(gotAt))
}

func TestReadersGetTheRateOfASlowLink(t *testing.T) {
	for _, test := range []struct {
		name                         string
		rate, partitions, valueBytes int
		gap                          time.Duration
	}{
		{"many partitions", 3_000_000, 48, 30_000, 5 * time.Second},
		{"large batches", 1_000_000, 200, 1_000_000, 6 * time.Second},
		{"one partition", 50_000, 1, 30_000, 8 * time.Second},
		{"a very slow link", 100_000, 48, 30_000, 25 * time.Second},
	} {
		t.Run(test.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				r := newReadTest(t, 128<<20, test.partitions, 8_000_000/test.valueBytes, test.valueBytes)
				r.rate = test.rate
				bytes, began := max(30*test.rate, 7_000_000), time.Now()
				gap := r.replay(test.partitions, bytes, 100*time.Millisecond)
				if rate := float64(bytes) / time.Since(began).Seconds(); rate < 0.8*float64(test.rate) || gap > test.gap {
					t.Errorf("the reader got %.0f bytes per second, and nothing for %v", rate, gap)
				}
			})
		})
	}
}

func TestFastLinkIsFilled(t *testing.T) {
	for _, test := range []struct{ partitions, blocks, roundTrips, requests int }{{1, 1000, 6, 20}, {48, 250, 12, 480}} {
		bubble.Test(t, func(t *testing.T) {
			r, began := newReadTest(t, 128<<20, test.partitions, test.blocks, 30_000), time.Now()
			r.replay(test.partitions, test.partitions*test.blocks*len(r.batch), time.Millisecond)
			if took := time.Since(began); int(took/readDelay) > test.roundTrips || int(r.requests.Load()) > test.requests {
				t.Errorf("%+v: %d requests in %v", test, r.requests.Load(), took)
			}
		})
	}
}

func TestReplayDoesNotHoldUpOtherReaders(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const partitions = 200
		r := newReadTest(t, 128<<20, partitions+2, 4, 1_000_000)
		r.rate = 2_000_000
		var replay sync.WaitGroup
		defer replay.Wait()
		replay.Go(func() { r.replay(partitions, 60_000_000, 100*time.Millisecond) })
		time.Sleep(5 * time.Second)
		began := time.Now()
		if err := r.read(partitions, 2, 3, false); err != nil || time.Since(began) > 5*time.Second {
			t.Errorf("a single block took %v: %v", time.Since(began), err)
		}
		began = time.Now()
		if err := r.read(partitions+1, 0, math.MaxInt64, false); err != nil || time.Since(began) > 22*time.Second {
			t.Errorf("the first block of a scan took %v: %v", time.Since(began), err)
		}
	})
}

func TestDownloadsThatAdvanceDoNotTimeOut(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newReadTest(t, 8<<20, 1, 2, 1_000_000)
		r.rate = 5_000
		r.check(r.read(0, 0, 1, false))
		_, err := r.tier.check(t.Context(), &Object{1, *r.slice(0)}, false)
		r.check(err)
	})
}

// A queue's worker takes a little from a random partition, or from the next one that is loaded. A consumer takes more.
func TestSlowReaderOfManyPartitionsDownloadsEachByteOnce(t *testing.T) {
	for _, test := range []struct {
		partitions, blocks, atOnce int
		pause                      time.Duration
	}{{30, 100, 1, 5 * time.Second}, {200, 15, 1, 50 * time.Millisecond}, {30, 150, 33, time.Second}} {
		bubble.Test(t, func(t *testing.T) {
			r := newReadTest(t, 32<<20, test.partitions, test.blocks, 30_000)
			next, random := make([]record.Offset, test.partitions), rand.New(rand.NewPCG(1, 2))
			for left := test.partitions * test.blocks; left > 0; time.Sleep(test.pause) {
				for i, start, goal := 0, random.IntN(len(next)), left-test.atOnce; i < len(next) && left > goal; i++ {
					for p := (start + i) % len(next); left > goal && next[p] <= r.model.slice.Last && r.read(p, next[p], math.MaxInt64, true) == nil; {
						next[p], left = next[p]+1, left-1
					}
				}
			}
			if times := float64(r.tier.downloaded.Load()) / float64(test.partitions*len(r.model.object)); times > 1.1 {
				t.Errorf("%+v: each byte was downloaded %.2f times", test, times)
			}
		})
	}
}

func TestBackwardReaderDownloadsChunks(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newReadTest(t, 32<<20, 1, 200, 30_000)
		for from := r.model.slice.Last - 1; from >= 0; from-- {
			r.check(r.read(0, from, from+2, false))
		}
		if got := r.tier.downloaded.Load(); r.requests.Load() > 6 || got > int64(len(r.model.object)) {
			t.Errorf("%d requests for %d bytes", r.requests.Load(), got)
		}
	})
}
