// Package subscription reads the events of a whole topic, and follows a topic or one stream as it
// grows. It knows nothing about HTTP.
//
// Any node serves a reader from what it has applied. Applied records are committed and have the
// same offsets and versions on all nodes, so a position from one node is valid on every other.
// Events are ordered within a partition only.
//
// A subscription is one loop that reads from its position and waits at the end. It never switches
// from history to live events, so it cannot miss an event in between, and nothing is queued for a
// slow subscriber. Appends do no work for subscribers except to wake those that are waiting.
// One watch for each partition reads the new keys, so that a subscriber of some streams sleeps through the others.
package subscription

import (
	"context"
	"iter"
	"slices"

	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/events/tags"
)

// A Topic is this node's replica of an event-store topic. server/internal/partitions/broker implements it.
type Topic interface {
	ID() record.TopicID
	Partitions() int
	// Offsets returns the range of a partition that this node has applied. It fails if the topic was
	// deleted or the partition has no leader, because the node may then be arbitrarily far behind.
	Offsets(partition int32) (start, end record.Offset, err error)
	// Scan calls visit for the records with from <= offset < to, in order, until it returns false.
	// The event has no version and is valid only during the call. Scan waits for cold records while
	// ctx has patience, and then fails with apierr.ErrLoading.
	Scan(ctx context.Context, partition int32, from, to record.Offset, visit func(*Event) bool) error
	// ForPage returns the topic for one goroutine's series of scans, which share a read of the disk if
	// their records are stored together. It holds memory until release.
	ForPage() (topic Topic, release func())
	// Prefetch loads the records at these partitions and offsets in parallel, as far as they are cold.
	Prefetch(ctx context.Context, places iter.Seq2[int32, record.Offset])
	// Versions is index.Index.Versions for a partition of the topic.
	Versions(partition int32, key []byte, from int64, limit int, backward bool) ([]index.StreamVersion, error)
	// FindVersions is the method of index.Index for a partition of the topic.
	FindVersions(partition int32, queries []index.VersionQuery) error
	// StreamStart returns the first version of a stream that is not truncated.
	// The versions below erased are erased, or are about to be.
	StreamStart(partition int32, key []byte) (start, erased int64, _ error)
	// IndexesTags reports whether SeekTags may be used.
	IndexesTags() bool
	// SeekTags calls search with the index of a partition's types and tags.
	SeekTags(partition int32, search func(tags.Seeker) error) error
	// Await returns when a partition no longer has the given end, or ctx ends. It may return earlier.
	Await(ctx context.Context, ends []End)
}

// PrefetchWindow is how many scattered records a reader loads ahead. More might not fit into its page.
const PrefetchWindow = 32

// PrefetchNext loads the first of some offsets in parallel, and returns their number.
func PrefetchNext(ctx context.Context, topic Topic, partition int32, offsets []record.Offset) int {
	offsets = offsets[:min(len(offsets), PrefetchWindow)]
	topic.Prefetch(ctx, func(yield func(int32, record.Offset) bool) {
		slices.Values(offsets)(func(offset record.Offset) bool { return yield(partition, offset) })
	})
	return len(offsets)
}

// An End is the offset after the last record that a reader has seen in a partition.
type End struct {
	Partition int32
	Offset    record.Offset
}

// An Event is a stored event with the key of its stream.
type Event struct {
	streams.StoredEvent
	Key []byte // nil for a record that belongs to no stream
	// Transactional says that the record is part of a transaction of Producer. Events never are.
	Transactional bool
	Producer      int64
	LogAppendTime bool // The broker has set the timestamp.
}

// Clone returns a copy that stays valid after a scan.
func (e *Event) Clone() Event {
	c, size := *e, len(e.Key)+len(e.Value)
	for _, h := range e.Headers {
		size += len(h.Key) + len(h.Value)
	}
	all := make([]byte, 0, size) // One allocation serves all parts.
	clone := func(part []byte) []byte {
		if part == nil {
			return nil
		}
		all = append(all, part...)
		return all[len(all)-len(part) : len(all) : len(all)]
	}
	c.Key, c.Value, c.Headers = clone(e.Key), clone(e.Value), make([]record.Header, len(e.Headers))
	for i, h := range e.Headers {
		c.Headers[i] = record.Header{Key: clone(h.Key), Value: clone(h.Value)}
	}
	return c
}

// size estimates the bytes of the event in a response.
func (e *Event) size() int {
	const fixed = 256
	n := fixed + len(e.Key) + len(e.Value)
	for _, h := range e.Headers {
		n += len(h.Key) + len(h.Value)
	}
	return n
}

// Bytes estimates the size of events in a response.
func Bytes(events []Event) (n int) {
	for i := range events {
		n += events[i].size()
	}
	return n
}

// A Filter selects events. It sees them without their versions.
type Filter func(*Event) bool

// Limits bound a page.
type Limits struct {
	// Both are positive, and a page may exceed Bytes by one event.
	Events, Bytes int
	// Reserve, unless nil, is called with the size that the page is about to have. Its error ends the read.
	Reserve func(bytes int) error
}

// A Page is the result of one read.
type Page struct {
	Events []Event
	// Position is where the next read continues: a cursor for a topic, the last version that was
	// examined for a stream. It is -1 before the first version of a stream.
	Position string
	// More says that the read stopped at a limit. A filtered page may be empty and still have more.
	More bool
	// Loading says that the read stopped before cold records, and implies More. A read that cannot
	// advance at all also fails with apierr.ErrLoading.
	Loading bool

	next []int64 // Position as offsets, or as the next version of a stream
	ends []End   // what the read saw; the reader has reached them unless there is More
}

// Offset returns where the next read of a topic continues in a partition.
func (p *Page) Offset(partition int32) record.Offset { return record.Offset(p.next[partition]) }

// One read examines at most this much, so that a filter that rarely matches cannot occupy a node.
const (
	maxScanRecords = 20_000
	maxScanBytes   = 16 << 20
)

// An allowance is what remains of the limits of one read.
type allowance struct {
	Limits
	scanRecords, scanBytes int
	taken                  int   // bytes of the page
	err                    error // of Reserve
}

func newAllowance(limits Limits) *allowance {
	return &allowance{Limits: limits, scanRecords: maxScanRecords, scanBytes: maxScanBytes}
}

func (a *allowance) spent() bool {
	return a.Events <= 0 || a.Bytes <= 0 || a.scanRecords <= 0 || a.scanBytes <= 0
}

// selects counts a record as examined, and reports whether it is an event that passes the filter.
func (a *allowance) selects(filter Filter, e *Event) bool {
	a.scanRecords--
	a.scanBytes -= e.size()
	return e.Key != nil && filter(e)
}

// take counts an event as returned.
func (a *allowance) take(e *Event) {
	a.Events--
	a.Bytes -= e.size()
	a.taken += e.size()
}

// reserves reports whether there is memory to copy so many bytes besides the page. Otherwise the read ends with err.
func (a *allowance) reserves(bytes int) bool {
	if a.Reserve != nil {
		a.err = a.Reserve(a.taken + bytes)
	}
	return a.err == nil
}
