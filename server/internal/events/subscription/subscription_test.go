package subscription

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/events/tags"
)

// A fakeTopic is a Topic in memory. The value of each event is its version.
type fakeTopic struct {
	id record.TopicID

	mu      sync.Mutex // guards what follows
	log     [][]Event
	streams map[string][]index.StreamVersion
	changed chan struct{}
	failure error
	reads   int          // calls of Offsets
	cold    map[End]bool // the records at which the next scan fails
}

func newFakeTopic(partitions int) *fakeTopic {
	return &fakeTopic{log: make([][]Event, partitions), streams: map[string][]index.StreamVersion{}, changed: make(chan struct{})}
}

func (f *fakeTopic) add(keys ...string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, key := range keys {
		e, version := Event{Key: []byte(key)}, len(f.streams[key])
		e.Partition = streams.PartitionFor(e.Key, len(f.log))
		e.Offset, e.Value = record.Offset(len(f.log[e.Partition])), []byte(strconv.Itoa(version))
		f.log[e.Partition] = append(f.log[e.Partition], e)
		f.streams[key] = append(f.streams[key], index.StreamVersion{Version: int64(version), Offset: e.Offset})
	}
	close(f.changed)
	f.changed = make(chan struct{})
}

func (f *fakeTopic) ID() record.TopicID { return f.id }

func (f *fakeTopic) Partitions() int { return len(f.log) }

func (f *fakeTopic) Offsets(p int32) (start, end record.Offset, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reads++
	return 0, record.Offset(len(f.log[p])), f.failure
}

func (f *fakeTopic) ForPage() (Topic, func()) { return f, func() {} }

func (*fakeTopic) Prefetch(context.Context, iter.Seq2[int32, record.Offset]) {}

func (f *fakeTopic) Scan(_ context.Context, p int32, from, to record.Offset, visit func(*Event) bool) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, e := range f.log[p][from:to] {
		if at := (End{p, e.Offset}); f.cold[at] {
			delete(f.cold, at)
			return apierr.ErrLoading
		}
		if !visit(&e) {
			break
		}
	}
	return nil
}

func (f *fakeTopic) Versions(_ int32, key []byte, from int64, limit int, backward bool) ([]index.StreamVersion, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	all := slices.Clone(f.streams[string(key)])
	if backward {
		slices.Reverse(all)
	} else {
		all = all[min(int(from), len(all)):]
	}
	return all[:min(limit, len(all))], nil
}

func (*fakeTopic) StreamStart(int32, []byte) (int64, int64, error) { return 0, 0, nil }

func (*fakeTopic) IndexesTags() bool { return false }

func (f *fakeTopic) FindVersions(_ int32, queries []index.VersionQuery) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, q := range queries {
		versions := f.streams[string(q.Key)]
		if i, found := findOffset(versions, q.Offset); found {
			*q.Version = versions[i].Version
		}
	}
	return nil
}

func (*fakeTopic) SeekTags(int32, func(tags.Seeker) error) error { return errors.ErrUnsupported }

func (f *fakeTopic) Await(ctx context.Context, ends []End) {
	f.mu.Lock()
	changed := f.changed
	grown := slices.ContainsFunc(ends, func(e End) bool { return int(e.Offset) != len(f.log[e.Partition]) })
	f.mu.Unlock()
	if !grown {
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func everything(*Event) bool { return true }

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// Any sequence of limits, with a new reader for each page, yields each selected event once, with
// its version, in the order of its partition.
func TestPagesHaveNoGapsOrDuplicates(t *testing.T) {
	for seed := range uint64(40) {
		random, topic := rand.New(rand.NewPCG(seed, 0)), newFakeTopic(1+int(seed%3))
		for range 1500 {
			topic.add(strconv.Itoa(random.IntN(1 + random.IntN(12))))
		}
		topic.cold = map[End]bool{}
		for range seed % 5 * 50 {
			topic.cold[End{random.Int32N(3), record.Offset(random.IntN(1000))}] = true
		}
		backward, every := seed%2 == 1, record.Offset(1+random.IntN(60))
		filter := func(e *Event) bool { return e.Offset%every == 0 }
		cursor, read := "", (*TopicReader).Read
		if backward {
			cursor, read = AtEnd, (*TopicReader).ReadBackward
		}
		got := make([][]record.Offset, len(topic.log))
		for more := true; more; {
			limits := Limits{Events: 1 + random.IntN(40), Bytes: 1 + random.IntN(10_000)}
			page, err := read(must(NewTopicReader(topic, cursor, filter)), t.Context(), limits)
			if err != nil && !errors.Is(err, apierr.ErrLoading) {
				t.Fatal(err)
			}
			if n := len(page.Events); n > limits.Events || (n-1)*256 >= limits.Bytes {
				t.Fatalf("seed %d: %d events within %+v", seed, n, limits)
			}
			for _, e := range page.Events {
				if string(e.Value) != strconv.FormatInt(e.Version, 10) {
					t.Fatalf("seed %d: version %s was read as %d", seed, e.Value, e.Version)
				}
				got[e.Partition] = append(got[e.Partition], e.Offset)
			}
			cursor, more = page.Position, page.More
		}
		for p, log := range topic.log {
			var want []record.Offset
			for offset := record.Offset(0); int(offset) < len(log); offset += every {
				want = append(want, offset)
			}
			if backward {
				slices.Reverse(want)
			}
			if !slices.Equal(got[p], want) {
				t.Fatalf("seed %d, partition %d: got %v, want %v", seed, p, got[p], want)
			}
		}
	}
}

func TestAReadExaminesABoundedPart(t *testing.T) {
	topic := newFakeTopic(1)
	topic.add(slices.Repeat([]string{"a"}, 2*maxScanRecords)...)
	for cursor, read := range map[string]func(*TopicReader, context.Context, Limits) (Page, error){"": (*TopicReader).Read, AtEnd: (*TopicReader).ReadBackward} {
		examined := 0
		r := must(NewTopicReader(topic, cursor, func(*Event) bool { examined++; return false }))
		if page := must(read(r, t.Context(), Limits{Events: 10, Bytes: 1 << 20})); !page.More || page.Position == r.position() || examined > maxScanRecords+backwardWindow {
			t.Errorf("from %q: %+v after %d records", cursor, page, examined)
		}
	}
}

func TestARecordWithoutAVersionIsAnError(t *testing.T) {
	for missing := range 100 {
		topic := newFakeTopic(1)
		topic.add(slices.Repeat([]string{"a", "b"}, 50)...)
		topic.log[0][missing].Key = []byte{"ba"[missing%2]}
		if err := setVersions(topic, topic.log[0][missing:missing+1]); !errors.Is(err, apierr.ErrStorage) {
			t.Errorf("offset %d: %v", missing, err)
		}
	}
}

func TestInvalidCursors(t *testing.T) {
	topic, other := newFakeTopic(2), newFakeTopic(2)
	other.id[0] = 1
	good := FormatCursor(topic.ID(), []int64{5, 300})
	bad := []string{"0", "e n d", FormatCursor(other.ID(), []int64{5, 300}), FormatCursor(topic.ID(), []int64{5}), FormatCursor(topic.ID(), []int64{5, 6, 7}), FormatCursor(topic.ID(), []int64{5, -1})}
	for i := 1; i < len(good); i++ {
		bad = append(bad, good[:i], good[:i-1]+"_"+good[i:])
	}
	for _, cursor := range bad {
		if _, err := NewTopicReader(topic, cursor, everything); cursor != good && !errors.Is(err, ErrInvalidCursor) {
			t.Errorf("%q: %v", cursor, err)
		}
	}
}

func TestACursorAheadOfTheNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		topic := newFakeTopic(1)
		r := must(NewTopicReader(topic, FormatCursor(topic.ID(), []int64{2}), everything))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := r.AwaitCursor(ctx); !errors.Is(err, ErrCursorAhead) {
			t.Errorf("a node that stays behind: %v", err)
		}
		time.AfterFunc(time.Second, func() { topic.add("a", "a") })
		if err := r.AwaitCursor(t.Context()); err != nil {
			t.Errorf("a node that catches up: %v", err)
		}
	})
}

// A recorder is a Subscriber that has no room for every third page with events.
type recorder struct {
	mu       sync.Mutex // guards what follows
	offers   int
	versions []int64
	position string
}

func (*recorder) Ready(context.Context, time.Duration) (Limits, error) {
	return Limits{Events: 7, Bytes: 1 << 20}, nil
}

func (r *recorder) Send(_ context.Context, page *Page) (bool, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(page.Events) > 0 {
		if r.offers++; r.offers%3 == 0 {
			return false, nil
		}
	}
	for _, e := range page.Events {
		r.versions = append(r.versions, e.Version)
	}
	r.position = page.Position
	return true, nil
}

func TestFollow(t *testing.T) {
	// Both readers start at version 5 of stream a, which the node has not applied yet.
	for name, open := range map[string]func(Topic) Reader{
		"stream": func(topic Topic) Reader { return must(NewStreamReader(topic, []byte("a"), 5, everything)) },
		"topic": func(topic Topic) Reader {
			return must(NewTopicReader(topic, FormatCursor(topic.ID(), []int64{10}), func(e *Event) bool { return string(e.Key) == "a" }))
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				topic, to, ended := newFakeTopic(1), &recorder{}, make(chan error)
				go func() { ended <- NewScheduler(1).Follow(t.Context(), open(topic), to) }()
				var want []int64
				for _, count := range []int{2, 600, 1, 1} {
					time.Sleep(time.Second)
					topic.add(slices.Repeat([]string{"a", "b"}, count)...)
					synctest.Wait() // No time passes, so polling would find nothing.
					for version := len(want) + 5; version < len(topic.streams["a"]); version++ {
						want = append(want, int64(version))
					}
					if to.mu.Lock(); !slices.Equal(to.versions, want) {
						t.Errorf("got %v, want %v", to.versions, want)
					}
					to.mu.Unlock()
				}
				if want := map[string]string{"stream": fmt.Sprint(603), "topic": FormatCursor(topic.ID(), []int64{1208})}[name]; to.position != want {
					t.Errorf("position %s, want %s", to.position, want)
				}

				topic.mu.Lock()
				topic.reads = 0
				topic.mu.Unlock()
				for range 1000 {
					topic.add("b")
					time.Sleep(time.Millisecond)
				}
				topic.mu.Lock()
				if most := int(time.Second/restAfterMiss) + 2; topic.reads > most {
					t.Errorf("1000 appends to another stream caused %d reads, want at most %d", topic.reads, most)
				}
				topic.failure = apierr.ErrLeaderNotAvailable
				topic.mu.Unlock()
				start := time.Now()
				if err := <-ended; !errors.Is(err, apierr.ErrLeaderNotAvailable) || time.Since(start) > Heartbeat {
					t.Errorf("without a leader: %v after %s", err, time.Since(start))
				}
			})
		})
	}
}
