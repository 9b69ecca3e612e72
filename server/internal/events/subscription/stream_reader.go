package subscription

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/streams"
)

// streamPageVersions is how many versions one read of a stream examines at most.
const streamPageVersions = 256

// A StreamReader reads one stream forward. It finds the events through the index, so its cost does
// not depend on the other streams of the partition.
type StreamReader struct {
	topic     Topic
	partition int32
	key       []byte
	filter    Filter
	next      int64
	truncated bool // It also returns the events that are truncated but not erased.
}

// NewStreamReader returns a reader whose first version is from. With -1 it starts after the newest
// version that this node has applied. The stream need not exist yet.
func NewStreamReader(topic Topic, key []byte, from int64, filter Filter) (*StreamReader, error) {
	r := &StreamReader{topic: topic, partition: streams.PartitionFor(key, topic.Partitions()), key: key, filter: filter, next: max(from, 0)}
	if _, _, err := topic.Offsets(r.partition); err != nil {
		return nil, err
	}
	if from < 0 {
		newest, err := topic.Versions(r.partition, key, -1, 1, true)
		if err != nil {
			return nil, err
		}
		if len(newest) > 0 {
			r.next = newest[0].Version + 1
		}
	}
	return r, nil
}

// ReplayStream returns a page of about so many bytes from a version on. It has truncated events too, as a read of the topic does.
// reserve is that of Limits.
func ReplayStream(ctx context.Context, topic Topic, key []byte, from int64, bytes int, reserve func(int) error) (Page, error) {
	r := StreamReader{
		topic: topic, partition: streams.PartitionFor(key, topic.Partitions()), key: key,
		filter: func(*Event) bool { return true }, next: from, truncated: true,
	}
	return r.Read(ctx, Limits{Events: streamPageVersions, Bytes: bytes, Reserve: reserve})
}

// Read returns the next events of the stream that are not truncated. It does not move the reader.
func (r *StreamReader) Read(ctx context.Context, limits Limits) (Page, error) {
	// The end comes first, so that an append after the lookup ends the wait that follows.
	_, end, err := r.topic.Offsets(r.partition)
	if err != nil {
		return Page{}, err
	}
	start, erased, err := r.topic.StreamStart(r.partition, r.key)
	if err != nil {
		return Page{}, err
	}
	if r.truncated {
		start = erased
	}
	versions, err := r.topic.Versions(r.partition, r.key, max(r.next, start), streamPageVersions, false)
	if err != nil {
		return Page{}, err
	}
	applied, _ := findOffset(versions, end) // The index is written before the end moves.
	versions = versions[:applied]
	page := Page{More: applied == streamPageVersions, ends: []End{{r.partition, end}}}
	next, err := r.readVersions(ctx, &page, newAllowance(limits), versions)
	if page.Loading = errors.Is(err, apierr.ErrLoading); err != nil && !page.Loading {
		return Page{}, err
	}
	page.More = page.More || applied > 0 && next <= versions[applied-1].Version
	if page.next, page.Position = []int64{next}, versionBefore(next); next == r.next {
		return page, err
	}
	return page, nil
}

// readVersions adds events to the page. It returns the version to continue at, also with an error.
func (r *StreamReader) readVersions(ctx context.Context, page *Page, left *allowance, versions []index.StreamVersion) (int64, error) {
	topic, release := r.topic.ForPage()
	defer release()
	next := r.next
	for prefetched := 0; len(versions) > 0 && !left.spent(); {
		if prefetched <= 0 {
			prefetched = min(len(versions), left.Events, PrefetchWindow)
			topic.Prefetch(ctx, func(yield func(int32, record.Offset) bool) {
				slices.Values(versions[:prefetched])(func(v index.StreamVersion) bool { return yield(r.partition, v.Offset) })
			})
		}
		from, adjacent, before := versions[0].Offset, 1, len(versions)
		for adjacent < len(versions) && versions[adjacent].Offset == from+record.Offset(adjacent) {
			adjacent++
		}
		err := topic.Scan(ctx, r.partition, from, from+record.Offset(adjacent), func(e *Event) bool {
			if e.Offset != versions[0].Offset {
				return false
			}
			if left.selects(r.filter, e) {
				if !left.reserves(e.size()) {
					return false
				}
				left.take(e)
				e.Version = versions[0].Version
				page.Events = append(page.Events, e.Clone())
			}
			next, versions = versions[0].Version+1, versions[1:]
			return !left.spent()
		})
		if err := cmp.Or(err, left.err); err != nil {
			return next, err
		}
		if prefetched -= adjacent; len(versions) == before {
			return next, fmt.Errorf("version %d of stream %q is not at offset %d: %w", next, r.key, from, apierr.ErrStorage)
		}
	}
	return next, nil
}

func versionBefore(next int64) string { return strconv.FormatInt(next-1, 10) }

func (r *StreamReader) position() string { return versionBefore(r.next) }

func (r *StreamReader) advance(page *Page) { r.next = page.next[0] }

func (r *StreamReader) source() Topic { return r.topic }

func (r *StreamReader) interest() (interest, []int32) {
	return interest{key: string(r.key)}, []int32{r.partition}
}
