package browse_test

import (
	"context"
	"iter"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/api/browse"
	"github.com/stela-db/stela/server/internal/events/subscription"
)

// A fakeTopic has records in memory. Each record's timestamp is unique and identifies it.
type fakeTopic struct {
	browse.Topic
	partitions [][]subscription.Event
	start, end []record.Offset
	visited    int // bytes of values
}

func newFakeTopic(partitions int) *fakeTopic {
	return &fakeTopic{partitions: make([][]subscription.Event, partitions), start: make([]record.Offset, partitions), end: make([]record.Offset, partitions)}
}

func (f *fakeTopic) add(partition int, timestamp int64, value []byte) {
	var e subscription.Event
	e.Partition, e.Offset, e.Timestamp, e.Value = int32(partition), f.end[partition], timestamp, value
	f.partitions[partition], f.end[partition] = append(f.partitions[partition], e), e.Offset+1
}

func (f *fakeTopic) Partitions() int { return len(f.partitions) }

func (f *fakeTopic) Offsets(p int32) (start, end record.Offset, err error) {
	return f.start[p], f.end[p], nil
}

func (f *fakeTopic) ForPage() (subscription.Topic, func()) { return f, func() {} }

func (*fakeTopic) Prefetch(context.Context, iter.Seq2[int32, record.Offset]) {}

func (f *fakeTopic) Scan(_ context.Context, p int32, from, to record.Offset, visit func(*subscription.Event) bool) error {
	for _, e := range f.partitions[p] {
		if e.Offset >= from && e.Offset < to {
			if f.visited += len(e.Value); !visit(&e) {
				break
			}
		}
	}
	return nil
}

// readAll follows the pages from one end of the topic to the other.
func (f *fakeTopic) readAll(t rapid.TB, request browse.Request) (times []int64) {
	request.From = browse.Position{Offsets: make([]int64, f.Partitions())}
	if request.Backward {
		request.From, _ = browse.End(f, -1)
	}
	for {
		page, err := browse.Read(context.Background(), f, request)
		if err != nil || len(page.Records) > request.Records || page.Scanned == 0 && page.Remaining > 0 {
			t.Fatalf("%+v at %v: %v", page, request.From, err)
		}
		for _, r := range page.Records {
			times = append(times, r.Timestamp)
		}
		if request.From = page.Next; page.Remaining == 0 {
			return times
		}
	}
}

// Whatever the limits, the gaps of compaction and the start after retention, each record comes once.
// Without a filter, they come in the order of time, even after the deadline.
func TestReadReturnsEachRecordOnce(t *testing.T) {
	zeros := make([]byte, 400_000)
	rapid.Check(t, func(t *rapid.T) {
		topic := newFakeTopic(rapid.IntRange(1, 6).Draw(t, "partitions"))
		for p := range topic.partitions {
			topic.start[p] = record.Offset(rapid.IntRange(0, 1000).Draw(t, "start"))
			topic.end[p] = topic.start[p]
		}
		every := rapid.Int64Range(0, 5).Draw(t, "every") // 0 means no filter.
		var want []int64
		for at := range rapid.Int64Range(0, 80).Draw(t, "records") {
			p := rapid.IntRange(0, topic.Partitions()-1).Draw(t, "partition")
			topic.add(p, at, zeros[:rapid.SampledFrom([]int{0, 10, 10, 1000, len(zeros)}).Draw(t, "size")])
			topic.end[p] += rapid.SampledFrom([]record.Offset{0, 0, 0, 1, 100_000}).Draw(t, "gap")
			if at%max(1, every) == 0 {
				want = append(want, at)
			}
		}
		request := browse.Request{
			Backward: rapid.Bool().Draw(t, "backward"),
			Records:  rapid.IntRange(1, 30).Draw(t, "limit"), Bytes: rapid.IntRange(1, 1<<20).Draw(t, "bytes"),
			ScanBytes: rapid.IntRange(1, 1<<22).Draw(t, "scan"), Clip: rapid.IntRange(0, 1).Draw(t, "clip"),
		}
		if rapid.Bool().Draw(t, "in time") {
			request.Deadline = time.Now().Add(time.Hour)
		}
		if every > 0 {
			request.Filter = func(e *subscription.Event) bool { return e.Timestamp%every == 0 }
		}
		got := topic.readAll(t, request)
		if every > 0 {
			slices.Sort(got)
		} else if request.Backward {
			slices.Reverse(got)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("got %v, wanted %v", got, want)
		}
	})
}

func TestTextIsFoundInAnyCaseAndSpelling(t *testing.T) {
	for text, value := range map[string]string{"zeBRA": "a Zebra", "josé": `{"n":"JOS\u00c9"}`, "😀": `"\ud83d\ude00"`, "οδος": "ΟΔΟΣ", "42": "1421"} {
		var match, other subscription.Event
		match.Value, other.Value = []byte(value), []byte(`\u00e8 \ud83d \u12`)
		if filter := (browse.Search{Text: text}).Filter(); !filter(&match) || filter(&other) {
			t.Errorf("%s is not found in %s alone", text, value)
		}
	}
}

func TestPagingReadsLittleInVain(t *testing.T) {
	const records, size = 3000, 10_000
	value := make([]byte, size)
	for _, partitions := range []int{1, 12} {
		for _, backward := range []bool{false, true} {
			topic := newFakeTopic(partitions)
			for at := range records {
				topic.add(at%partitions, int64(at), value)
			}
			limits := browse.Limits{Records: 10_000, Bytes: 2 << 20, ScanBytes: 64 << 20, Deadline: time.Now().Add(time.Hour)}
			// Each record is read twice in any case: to find it, and to copy it.
			if got := topic.readAll(t, browse.Request{Backward: backward, Limits: limits}); len(got) != records || topic.visited > 4*records*size {
				t.Errorf("%d partitions, backward %t: read %d bytes for %d records", partitions, backward, topic.visited, len(got))
			}
		}
	}
}

func TestSearchReadsTheRecordsBetweenItsMatchesOnce(t *testing.T) {
	const records, size, every = 100, 1000, 33
	topic := newFakeTopic(2)
	for at := range int64(records) {
		topic.add(int(at%2), at, make([]byte, size))
	}
	request := browse.Request{
		Filter:  func(e *subscription.Event) bool { return e.Timestamp%every == 0 },
		Records: records, Bytes: 8 * size, ScanBytes: 1 << 20, Deadline: time.Now().Add(time.Hour),
	}
	if got := topic.readAll(t, request); !slices.Equal(got, []int64{0, 33, 66, 99}) || topic.visited != records*size {
		t.Errorf("read %d bytes to find %v", topic.visited, got)
	}
}

func TestSearchCountsEachUnparsedRecordOnce(t *testing.T) {
	values := [][]byte{[]byte(`{"a":1}`), []byte(`{"a":2}`), nil, []byte(`{"a":1,"b":NaN}`), make([]byte, 300_000)}
	const firstInvalid = 3
	rapid.Check(t, func(t *rapid.T) {
		topic, want, got := newFakeTopic(2), 0, 0
		for at, i := range rapid.SliceOfN(rapid.IntRange(0, len(values)-1), 20, 60).Draw(t, "values") {
			if topic.add(at%2, int64(at), values[i]); i >= firstInvalid {
				want++
			}
		}
		field, _ := browse.ParseField("a=1")
		search := browse.Search{Field: field, Decoding: &browse.Decoding{}}
		request := browse.Request{
			From: browse.Position{Offsets: make([]int64, 2)}, Filter: search.Filter(),
			Records: 2, Bytes: 1 << 20, ScanBytes: rapid.IntRange(1, 1<<22).Draw(t, "scan"), Deadline: time.Now().Add(time.Hour), Decoding: search.Decoding,
		}
		if request.Backward = rapid.Bool().Draw(t, "backward"); request.Backward {
			request.From, _ = browse.End(topic, -1)
		}
		for more := true; more; {
			page, err := browse.Read(t.Context(), topic, request)
			if err != nil {
				t.Fatal(err)
			}
			got, request.From, more = got+page.Undecoded, page.Next, page.Remaining > 0
		}
		if got != want {
			t.Fatalf("counted %d records, want %d", got, want)
		}
	})
}
