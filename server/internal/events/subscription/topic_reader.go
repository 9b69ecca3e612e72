package subscription

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/tags"
)

// AtEnd stands in for a cursor at the end of what this node has applied.
const AtEnd = "end"

// ErrCursorAhead says that this node has not applied everything before a cursor.
var ErrCursorAhead = errors.New("this node has not reached the cursor")

// backwardWindow is how many offsets a backward read scans at a time. The log only reads forward.
const backwardWindow = 64

// A TopicReader reads the events of all streams of a topic.
type TopicReader struct {
	topic   Topic
	filter  Filter
	matcher tags.Matcher // finds all events that pass the filter in the index; may be nil
	prefix  string       // of the keys of all events that pass the filter
	offsets []int64      // by partition
}

// NewTopicReader returns a reader at a cursor, at AtEnd, or at the start if the cursor is empty.
func NewTopicReader(topic Topic, cursor string, filter Filter) (*TopicReader, error) {
	r := &TopicReader{topic: topic, filter: filter, offsets: make([]int64, topic.Partitions())}
	if cursor != "" && cursor != AtEnd {
		var err error
		if r.offsets, err = ParseCursor(topic, cursor); err != nil {
			return nil, err
		}
	}
	for p := range r.offsets {
		_, end, err := topic.Offsets(int32(p))
		if err != nil {
			return nil, err
		}
		if cursor == AtEnd {
			r.offsets[p] = int64(end)
		}
	}
	return r, nil
}

// AwaitCursor waits until this node has applied everything before the reader's cursor, which may
// come from a node that is further ahead. It returns ErrCursorAhead when ctx ends first.
func (r *TopicReader) AwaitCursor(ctx context.Context) error {
	for p, offset := range r.offsets {
		if err := AwaitOffset(ctx, r.topic, int32(p), record.Offset(offset)); err != nil {
			return err
		}
	}
	return nil
}

// AwaitOffset is AwaitCursor for one partition.
func AwaitOffset(ctx context.Context, topic Topic, partition int32, offset record.Offset) error {
	for {
		_, end, err := topic.Offsets(partition)
		if err != nil || end >= offset {
			return err
		}
		if ctx.Err() != nil {
			return fmt.Errorf("%w: partition %d ends at offset %d, and the cursor is at %d", ErrCursorAhead, partition, end, offset)
		}
		topic.Await(ctx, []End{{partition, end}})
	}
}

// Offset returns where the reader is in a partition.
func (r *TopicReader) Offset(partition int32) int64 { return r.offsets[partition] }

// Read returns the events after the reader's cursor. It does not move the reader.
func (r *TopicReader) Read(ctx context.Context, limits Limits) (Page, error) {
	return r.read(ctx, limits, false)
}

// ReadBackward returns the events before the reader's cursor, newest first in each partition. Call
// AwaitCursor first.
func (r *TopicReader) ReadBackward(ctx context.Context, limits Limits) (Page, error) {
	return r.read(ctx, limits, true)
}

func (r *TopicReader) read(ctx context.Context, limits Limits, backward bool) (Page, error) {
	page, left := Page{next: slices.Clone(r.offsets)}, newAllowance(limits)
	// The first partition varies with the cursor, so that a busy one cannot starve the others.
	first := int(crc32.ChecksumIEEE([]byte(r.position())) >> 1)
	for i := range r.offsets {
		p := int32((first + i) % len(r.offsets))
		start, end, err := r.topic.Offsets(p)
		if err != nil {
			return Page{}, err
		}
		at, count := max(record.Offset(r.offsets[p]), start), len(page.Events)
		if backward {
			at, err = r.search(ctx, &page, left, p, tags.Range{From: start, To: at}, true)
			page.More = page.More || at > start
		} else {
			at, err = r.search(ctx, &page, left, p, tags.Range{From: at, To: end}, false)
			page.More = page.More || at < end
		}
		if errors.Is(err, apierr.ErrLoading) { // The other partitions go on.
			page.Loading, err = true, nil
		}
		if err == nil {
			err = setVersions(r.topic, page.Events[count:])
		}
		if err != nil {
			return Page{}, err
		}
		page.next[p], page.ends = int64(at), append(page.ends, End{p, end})
	}
	page.Position = FormatCursor(r.topic.ID(), page.next)
	if page.Loading && slices.Equal(page.next, r.offsets) {
		return page, apierr.ErrLoading
	}
	return page, nil
}

// scanForward adds events from an offset on to the page, and returns the offset to continue at.
func (r *TopicReader) scanForward(ctx context.Context, topic Topic, page *Page, left *allowance, p int32, from, end record.Offset) (record.Offset, error) {
	if from >= end || left.spent() {
		return from, nil
	}
	next := from
	err := topic.Scan(ctx, p, from, end, func(e *Event) bool {
		if left.selects(r.filter, e) {
			if !left.reserves(e.size()) {
				return false
			}
			left.take(e)
			page.Events = append(page.Events, e.Clone())
		}
		next = e.Offset + 1
		return !left.spent()
	})
	err = cmp.Or(err, left.err)
	if err == nil && !left.spent() {
		next = end
	}
	return next, err
}

// scanBackward adds events before an offset to the page, and returns the offset to continue at.
func (r *TopicReader) scanBackward(ctx context.Context, topic Topic, page *Page, left *allowance, p int32, start, to record.Offset) (record.Offset, error) {
	// The first window is no wider than the page, because the records before it may be cold.
	for width := record.Offset(min(left.Events, backwardWindow)); to > start && !left.spent(); width = backwardWindow {
		from := max(start, to-width)
		var window []Event // the newest events of the window that fit into the page
		size := 0
		left.scanRecords-- // A window may be empty if the topic was once compacted.
		err := topic.Scan(ctx, p, from, to, func(e *Event) bool {
			if !left.selects(r.filter, e) {
				return true
			}
			if !left.reserves(size + e.size()) {
				return false
			}
			window, size = append(window, e.Clone()), size+e.size()
			for len(window) > left.Events || size-window[0].size() >= left.Bytes {
				from, size = window[0].Offset+1, size-window[0].size()
				window = slices.Delete(window, 0, 1)
			}
			return true
		})
		if err := cmp.Or(err, left.err); err != nil {
			return to, err
		}
		for _, e := range slices.Backward(window) {
			left.take(&e)
			page.Events = append(page.Events, e)
		}
		to = from
	}
	return to, nil
}

func (r *TopicReader) position() string { return FormatCursor(r.topic.ID(), r.offsets) }

func (r *TopicReader) advance(page *Page) { r.offsets = page.next }

func (r *TopicReader) source() Topic { return r.topic }

// OnlyPrefix spares a subscription the appends to streams without a prefix. The reader's filter must reject them too.
func (r *TopicReader) OnlyPrefix(prefix string) { r.prefix = prefix }

func (r *TopicReader) interest() (_ interest, partitions []int32) {
	for p := 0; p < len(r.offsets) && r.prefix != ""; p++ {
		partitions = append(partitions, int32(p))
	}
	return interest{key: r.prefix, isPrefix: true}, partitions
}
