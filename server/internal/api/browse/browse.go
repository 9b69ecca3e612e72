// Package browse reads and searches the records of any topic for people: across partitions in the
// order of time, in either direction, and as the story of one key across all topics.
//
// Any node serves a read from what it has applied, so a position from one node is valid on all. A
// search of a whole topic is a series of reads, each of which examines a bounded number of bytes and
// returns where to continue. Nothing runs between reads, so a client cancels by not asking again.
//
// The package knows nothing about HTTP or permissions.
package browse

import (
	"context"
	"time"
	"unicode/utf8"

	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/subscription"
)

// A Topic is this node's replica of a topic. server/internal/partitions/broker implements it.
type Topic interface {
	subscription.Topic
	// OffsetAt returns the first offset whose record is not older than a time in milliseconds since
	// 1970, or the end of the partition.
	OffsetAt(ctx context.Context, partition int32, timestamp int64) (record.Offset, error)
	// Outcome returns what became of the transaction that wrote a record.
	Outcome(partition int32, producer int64, offset record.Offset) (Outcome, error)
}

// An Outcome is the state of a record's transaction. It is "" for a record outside of transactions.
type Outcome string

// The outcomes.
const (
	Open      Outcome = "open"
	Committed Outcome = "committed"
	Aborted   Outcome = "aborted"
)

// A Record is a copy of a stored record.
type Record struct {
	subscription.Event
	Outcome Outcome
	Bytes   int  // of the key, the value and the headers, as they are stored
	Clipped bool // something was cut off; see Limits.Clip

	// KeyDecoded and ValueDecoded are nil unless the bytes name a schema and the read decodes.
	KeyDecoded, ValueDecoded *schemas.Decoded
}

// Limits bound one read. All numbers but Clip must be positive.
type Limits struct {
	Records int
	Bytes   int // of the records of a page, which may exceed it by one record
	// ScanBytes is roughly how much a read examines, and Deadline when it stops examining.
	// A read without a filter examines at least one record of each partition.
	ScanBytes int
	Deadline  time.Time
	// Clip, unless 0, cuts keys, values and headers to at most this many bytes, and keeps maxClippedHeaders headers.
	Clip int
	// Decoding is that of the filter, whose work counts towards ScanBytes. Unless BytesOnly is set, it also
	// decodes the records of the page.
	Decoding  *Decoding
	BytesOnly bool
}

const (
	maxClippedHeaders = 32
	// recordOverhead stands for the work that a record costs besides its bytes.
	recordOverhead = 64
)

func sizeOf(e *subscription.Event) int {
	n := len(e.Key) + len(e.Value)
	for _, h := range e.Headers {
		n += len(h.Key) + len(h.Value)
	}
	return n
}

// costOf returns what a record counts towards the limits.
func costOf(e *subscription.Event) int { return sizeOf(e) + recordOverhead + 8*len(e.Headers) }

// clipped returns a record within the limit Clip, which shares its memory with e.
func (l *Limits) clipped(e *subscription.Event) *subscription.Event {
	if l.Clip == 0 {
		return e
	}
	c := *e
	c.Key, c.Value, c.Headers = clip(e.Key, l.Clip), clip(e.Value, l.Clip), nil
	for _, h := range e.Headers[:min(len(e.Headers), maxClippedHeaders)] {
		c.Headers = append(c.Headers, record.Header{Key: clip(h.Key, l.Clip), Value: clip(h.Value, l.Clip)})
	}
	return &c
}

// clip does not split a character of UTF-8, which would make a text look like binary data.
func clip(b []byte, limit int) []byte {
	if len(b) <= limit {
		return b
	}
	const maxContinuationBytes = 3
	end := limit
	for end > max(0, limit-maxContinuationBytes) && !utf8.RuneStart(b[end]) {
		end--
	}
	return b[:end]
}

// CopyOf returns a clipped copy of a record.
func (l *Limits) CopyOf(e *subscription.Event) Record {
	c := l.clipped(e)
	r := Record{Event: c.Clone(), Bytes: sizeOf(e), Clipped: sizeOf(c) < sizeOf(e) || len(c.Headers) < len(e.Headers)}
	if !l.BytesOnly {
		r.KeyDecoded, r.ValueDecoded = l.Decoding.show(&r, e, ofKey, l.Clip), l.Decoding.show(&r, e, ofValue, l.Clip)
	}
	return r
}
