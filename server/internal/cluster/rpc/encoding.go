package rpc

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/stela-db/stela/internal/varint"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/coordination/transaction"
	"github.com/stela-db/stela/server/internal/events/streams"
)

// A Writer builds a message.
type Writer []byte

// A Reader reads a message. After a malformed value it returns zero values, so callers check
// Invalid once, at the end.
type Reader struct{ varint.Reader }

// NewReader returns a reader of message. The byte strings that it returns refer to message.
func NewReader(message []byte) *Reader { return &Reader{varint.Reader{Buf: message}} }

// Int appends a signed varint.
func (w *Writer) Int(v int64) { *w = binary.AppendVarint(*w, v) }

// Bytes appends a byte string after its length. Nil has the length -1.
func (w *Writer) Bytes(b []byte) {
	if b == nil {
		w.Int(-1)
		return
	}
	w.Int(int64(len(b)))
	*w = append(*w, b...)
}

// Rest ends the message with bytes that have no length. The receiver finds them in Reader.Buf.
func (w *Writer) Rest(b []byte) { *w = append(*w, b...) }

// Bool appends 0 or 1.
func (w *Writer) Bool(b bool) {
	if b {
		w.Int(1)
	} else {
		w.Int(0)
	}
}

// Bool reads what Writer.Bool wrote.
func (r *Reader) Bool() bool { return r.Int() != 0 }

// Timeout appends the milliseconds that are left until the deadline of ctx.
func (w *Writer) Timeout(ctx context.Context) {
	left := DefaultTimeout
	if deadline, ok := ctx.Deadline(); ok {
		left = time.Until(deadline)
	}
	w.Int(max(1, left.Milliseconds()))
}

// Timeout reads what Writer.Timeout wrote.
func (r *Reader) Timeout() time.Duration { return time.Duration(r.Int()) * time.Millisecond }

// Count reads the length of a list. Each element takes at least one byte, which bounds the work
// that a malformed message can cause.
func (r *Reader) Count() int64 {
	n := r.Int()
	if n < 0 || n > int64(len(r.Buf)) {
		r.Invalid, r.Buf = true, nil
		return 0
	}
	return n
}

// Strings appends a list of strings.
func (w *Writer) Strings(list []string) {
	w.Int(int64(len(list)))
	for _, s := range list {
		w.Bytes([]byte(s))
	}
}

// Strings reads what Writer.Strings wrote.
func (r *Reader) Strings() (list []string) {
	for range r.Count() {
		list = append(list, string(r.Bytes()))
	}
	return list
}

// Events appends a list of events.
func (w *Writer) Events(events []streams.StoredEvent) {
	w.Int(int64(len(events)))
	for i := range events {
		e := &events[i]
		w.Int(e.Version)
		w.Int(int64(e.Partition))
		w.Int(int64(e.Offset))
		w.Int(e.Timestamp)
		w.Bytes(e.Value)
		w.Int(int64(len(e.Headers)))
		for _, h := range e.Headers {
			w.Bytes(h.Key)
			w.Bytes(h.Value)
		}
	}
}

// Events reads what Writer.Events wrote.
func (r *Reader) Events() []streams.StoredEvent {
	var events []streams.StoredEvent
	for n := r.Count(); n > 0 && !r.Invalid; n-- {
		e := streams.StoredEvent{
			Version: r.Int(), Partition: int32(r.Int()), Offset: record.Offset(r.Int()), Timestamp: r.Int(), Value: r.Bytes(),
		}
		for headers := r.Count(); headers > 0 && !r.Invalid; headers-- {
			e.Headers = append(e.Headers, record.Header{Key: r.Bytes(), Value: r.Bytes()})
		}
		events = append(events, e)
	}
	return events
}

// Producer appends the id and epoch of a transactional producer.
func (w *Writer) Producer(p transaction.Producer) {
	w.Int(p.ID)
	w.Int(int64(p.Epoch))
}

// Producer reads what Writer.Producer wrote.
func (r *Reader) Producer() transaction.Producer {
	return transaction.Producer{ID: r.Int(), Epoch: int16(r.Int())}
}

// Members appends the partitions and groups of a transaction.
func (w *Writer) Members(m transaction.Members) {
	w.Int(int64(len(m.Partitions)))
	for _, p := range m.Partitions {
		w.Int(int64(p))
	}
	w.Strings(m.Groups)
}

// Members reads what Writer.Members wrote.
func (r *Reader) Members() (m transaction.Members) {
	for range r.Count() {
		m.Partitions = append(m.Partitions, record.Partition(r.Int()))
	}
	m.Groups = r.Strings()
	return m
}
