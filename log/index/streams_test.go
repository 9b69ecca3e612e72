package index_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// Pages of any size add up to the streams with the prefix, whether their versions are flushed or not.
func TestStreamsMatchModel(t *testing.T) {
	keys := rapid.Map(rapid.SliceOfN(rapid.SampledFrom([]byte{0, 'a', 0xff}), 0, 3), func(b []byte) string { return string(b) })
	rapid.Check(t, func(rt *rapid.T) {
		x := open(t, vfs.NewMem())
		defer x.Close()
		counts := map[string]int64{}
		for range rapid.IntRange(1, 3).Draw(rt, "batches") {
			if rapid.Bool().Draw(rt, "flush") {
				if err := x.Flush(); err != nil {
					rt.Fatal(err)
				}
			}
			commit(t, x, func(b *index.Batch) {
				versions := rapid.SampledFrom([]int{1, 16, 40}).Draw(rt, "versions") // Long streams take a seek.
				for _, key := range slices.Repeat(rapid.SliceOfN(keys, 0, 30).Draw(rt, "keys"), versions) {
					for _, partition := range []record.Partition{254, 255, 256} {
						b.PutVersion(1, index.StreamVersion{Partition: partition, Key: []byte(key), Version: counts[key]})
					}
					counts[key]++
				}
			})
		}
		prefix, limit := keys.Draw(rt, "prefix"), rapid.IntRange(1, 5).Draw(rt, "limit")
		var got, want []index.Stream
		for key, count := range counts {
			if strings.HasPrefix(key, prefix) {
				want = append(want, index.Stream{Key: key, Version: count - 1})
			}
		}
		slices.SortFunc(want, func(a, b index.Stream) int { return cmp.Or(len(a.Key)-len(b.Key), cmp.Compare(a.Key, b.Key)) })
		for after := (*string)(nil); len(got) <= len(want); after = &got[len(got)-1].Key {
			page, err := x.Streams(255, prefix, after, limit)
			if err != nil || len(page) > limit {
				rt.Fatalf("%d streams, %v", len(page), err)
			}
			if got = append(got, page...); len(page) < limit {
				break
			}
		}
		if !slices.Equal(got, want) {
			rt.Fatalf("got %#v, want %#v", got, want)
		}
	})
}

// BenchmarkStreams lists 100 streams from the middle of a partition. The time of a page should not
// depend on the number of streams; "unflushed" adds the pass over a nearly full memtable.
func BenchmarkStreams(b *testing.B) {
	for _, size := range []struct{ flushed, unflushed int }{{1000, 0}, {500_000, 0}, {1000, 25_000}} {
		b.Run(fmt.Sprintf("flushed=%d/unflushed=%d", size.flushed, size.unflushed), func(b *testing.B) {
			x := open(b, vfs.NewMem())
			key := func(i int) string { return fmt.Sprintf("order-%08d", i) }
			add := func(from, to int) {
				commit(b, x, func(batch *index.Batch) {
					for i := from; i < to; i++ {
						batch.PutVersion(1, index.StreamVersion{Partition: 1, Key: []byte(key(i))})
					}
				})
			}
			add(0, size.flushed)
			if err := x.Flush(); err != nil {
				b.Fatal(err)
			}
			add(size.flushed, size.flushed+size.unflushed)
			for after := key(size.flushed / 2); b.Loop(); {
				if page, err := x.Streams(1, "order-", &after, 100); err != nil || len(page) != 100 {
					b.Fatal(len(page), err)
				}
			}
		})
	}
}
