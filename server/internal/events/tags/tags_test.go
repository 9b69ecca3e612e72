package tags

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

func headersOf(eventType string, list ...string) []record.Header {
	return []record.Header{{Key: []byte("ce_type"), Value: []byte(eventType)}, {Key: []byte("ce_tags"), Value: []byte(strings.Join(list, ","))}}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func hashesOf(headers []record.Header) []index.TagHash {
	return must(AppendHashes(nil, &record.Record{Headers: headers}))
}

// The hashes are on disk. These are the first halves of the SHA-256 of "ya" and "ta".
func TestHashesNeverChange(t *testing.T) {
	if got := fmt.Sprintf("%x", hashesOf(headersOf("a", "a"))); got != "[6663103a3e47efc879ea31fa38458be2 76592b9de6d38238a52a3651867871e5]" {
		t.Error(got)
	}
}

// A search finds what a scan finds, whether the events are in Pebble, in memory or restored.
func TestSearchAgreesWithScan(t *testing.T) {
	db := must(index.Open(index.Config{FS: vfs.NewMem(), Dir: "index"}))
	defer db.Close()
	name := rapid.SampledFrom([]string{"a", "b", "c", "d"})
	names := rapid.SliceOfN(name, 0, 3)
	item := rapid.Custom(func(t *rapid.T) Item { return Item{Types: names.Draw(t, "types"), Tags: names.Draw(t, "tags")} })
	var partition record.Partition
	rapid.Check(t, func(t *rapid.T) {
		partition++
		var events [][]record.Header
		put := func(offset int, put func(*index.Batch, record.Partition, index.TagHash, record.Offset)) {
			batch := db.NewBatch()
			defer batch.Close()
			for _, hash := range hashesOf(events[offset]) {
				put(batch, partition, hash, record.Offset(offset))
			}
			must(0, batch.Commit())
		}
		for offset := range rapid.IntRange(1, 60).Draw(t, "events") {
			events = append(events, headersOf(name.Draw(t, "type"), names.Draw(t, "tags")...))
			if put(offset, (*index.Batch).PutTag); rapid.IntRange(0, 20).Draw(t, "restore") == 0 {
				put(rapid.IntRange(0, offset).Draw(t, "moved"), (*index.Batch).RestoreTag)
			}
		}
		query, backward := Query{rapid.SliceOfN(item, 0, 3).Draw(t, "items")}, rapid.Bool().Draw(t, "backward")
		from := rapid.IntRange(0, len(events)).Draw(t, "from")
		rest := Range{record.Offset(from), record.Offset(len(events) - rapid.IntRange(0, len(events)-from).Draw(t, "left out"))}
		var got, want []record.Offset
		for offset := rest.From; offset < rest.To; offset++ {
			if query.Matches(events[offset], nil) {
				want = append(want, offset)
			}
		}
		cursor := db.Tags(partition)
		defer cursor.Close()
		for !rest.Empty() {
			found, left, err := query.Matcher().Search(cursor.Seek, rest, backward, rapid.IntRange(1, 5).Draw(t, "limit"))
			got, rest = append(got, found...), must(left, err)
		}
		if backward {
			slices.Reverse(got)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	})
}

// Two frequent tags that never meet are the worst case of an intersection.
func TestSearchIsBounded(t *testing.T) {
	const end = 10 * maxSeeks
	odd, query := hash(ofTag, "odd"), Query{[]Item{{Tags: []string{"odd", "even"}}}}
	seek := func(hash index.TagHash, from record.Offset, _ bool) (record.Offset, error) {
		if from != end && (hash == odd) != (from%2 == 1) {
			from++
		}
		return from, nil
	}
	found, rest, err := query.Matcher().Search(seek, Range{0, end + 1}, false, 1)
	if found != nil || err != nil || rest.From == 0 || rest.From > 2*maxSeeks {
		t.Errorf("found %v, rest %v, error %v", found, rest, err)
	}
}

func TestTail(t *testing.T) {
	var tail Tail
	end := record.Offset(100)
	fill := func(proposal, completed uint64) {
		for range 2 * tailPostings {
			tail.Trim(proposal, completed)
			tail.Add(1, end, []index.TagHash{hash(ofTag, fmt.Sprint(end))})
			end++
		}
	}
	check := func(tag string, from record.Offset, want error) {
		t.Helper()
		if err := tail.Check(1, NewCondition(Query{[]Item{{Tags: []string{tag}}}}, from, "", false), end); !errors.Is(err, want) {
			t.Errorf("tag %s from %d: got %v, want %v", tag, from, err, want)
		}
	}
	check("x", 99, ErrBehindTail)
	check("x", 100, nil)
	check("x", 101, apierr.ErrInvalidRequest)

	fill(1, 0)
	fill(2, 0) // Nothing is applied, so nothing may be forgotten.
	check("100", 100, apierr.ErrVersionConflict)
	check("100", 101, nil)
	check(fmt.Sprint(end-1), 100, apierr.ErrVersionConflict)

	fill(3, 2)
	check("100", 100, ErrBehindTail)
}

// Records without a key move the end and add no events. A second attempt must still get through.
func TestTailBesideKeylessRecords(t *testing.T) {
	var tail Tail
	first := tail.Check(1, NewCondition(Query{[]Item{{Tags: []string{"x"}}}}, 5, "", false), 10)
	second := tail.Check(1, NewCondition(Query{[]Item{{Tags: []string{"x"}}}}, 10, "", false), 15)
	if !errors.Is(first, ErrBehindTail) || second != nil {
		t.Errorf("first attempt: %v; second attempt: %v", first, second)
	}
}
