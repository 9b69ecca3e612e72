package transport

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log/record"
)

const (
	headerBytes       = 24
	appendHeaderBytes = 32
	appendReplyBytes  = 17
	voteBytes         = 25
	voteReplyBytes    = 9
	fetchBytes        = 20

	// EntryHeaderBytes is the size of the header before each payload.
	EntryHeaderBytes = 64

	// MaxMessage is the maximum size of a message in bytes. A message with a single entry may be larger.
	MaxMessage = 8 << 20
	// MaxEntry is the maximum payload size of an entry in bytes.
	MaxEntry = 64 << 20
	// MaxCall is the maximum size of a call's request and response in bytes.
	MaxCall = 4 << 20

	// maxAppendBytes is the size at which append requests are split. The receiver's frame then fits into 1
	// MiB.
	maxAppendBytes = 1<<20 - frame.Prefix

	// Entries with a payload of more than alignedBytes begin at a multiple of entryAlign, relative to the
	// first entry of the message. The receiver can then write them to disk with direct I/O from its frame.
	// Smaller payloads are copied anyway.
	alignedBytes = 32 << 10
	entryAlign   = 512

	entryMagic   = 0x4553 // "SE"
	entryVersion = 1
)

// errProtocol is returned if a peer violates the protocol.
var errProtocol = errors.New("protocol error")

type kind uint8

const (
	kindAppend kind = iota + 1
	kindVote
	kindPreVote
	kindTimeoutNow
	kindCall
	kindFetch
)

const (
	flagResponse = 1
	flagError    = 2
)

const (
	replySuccess        = 1
	replyNoRetryBackoff = 2
)

// header is the fixed part of a message, 24 bytes.
type header struct {
	length uint32 // size of the whole message
	crc    uint32
	kind   kind
	shard  record.Shard
	flags  uint8
	call   uint8
	count  uint32
	id     uint64
}

func (h *header) isResponse() bool { return h.flags&flagResponse != 0 }
func (h *header) isError() bool    { return h.flags&flagError != 0 }

// carriesEntries reports whether entries follow the head.
func (h *header) carriesEntries() bool {
	return h.kind == kindAppend && !h.isResponse() || h.kind == kindFetch && h.isResponse() && !h.isError()
}

// size returns the size of the head. The CRC covers the header and the head.
func (h *header) size() int {
	switch {
	case h.kind == kindAppend && h.carriesEntries():
		return appendHeaderBytes
	case h.carriesEntries():
		return 0
	}
	return int(h.length) - headerBytes
}

// putHeader writes the header to b, with a CRC that includes the head, which must already follow in b.
func putHeader(b []byte, h header) {
	binary.LittleEndian.PutUint32(b, h.length)
	b[8], b[9], b[10], b[11] = byte(h.kind), byte(h.shard), h.flags, h.call
	binary.LittleEndian.PutUint32(b[12:], h.count)
	binary.LittleEndian.PutUint64(b[16:], h.id)
	binary.LittleEndian.PutUint32(b[4:], record.Castagnoli(0, b[8:headerBytes+h.size()]))
}

// parseHeader parses and validates a header.
func parseHeader(b []byte) (header, error) {
	h := header{
		length: binary.LittleEndian.Uint32(b),
		crc:    binary.LittleEndian.Uint32(b[4:]),
		kind:   kind(b[8]),
		shard:  record.Shard(b[9]),
		flags:  b[10],
		call:   b[11],
		count:  binary.LittleEndian.Uint32(b[12:]),
		id:     binary.LittleEndian.Uint64(b[16:]),
	}
	limit := uint32(MaxMessage)
	if h.carriesEntries() && h.count == 1 {
		limit = headerBytes + appendHeaderBytes + EntryHeaderBytes + MaxEntry
	}
	switch {
	case h.kind < kindAppend || h.kind > kindFetch:
		return h, fmt.Errorf("message of kind %d: %w", h.kind, errProtocol)
	case h.length > limit:
		return h, fmt.Errorf("message of %d bytes, limit %d: %w", h.length, limit, errProtocol)
	case h.length < headerBytes || h.size() < 0 || int(h.length) < headerBytes+h.size():
		return h, fmt.Errorf("message of kind %d with %d bytes: %w", h.kind, h.length, errProtocol)
	case h.carriesEntries() && uint64(h.count)*EntryHeaderBytes > uint64(h.length):
		return h, fmt.Errorf("%d entries in %d bytes: %w", h.count, h.length, errProtocol)
	}
	return h, nil
}

// message is a received message.
type message struct {
	header
	headerBytes []byte
	entries     []Entry      // payloads are in frame
	frame       *frame.Frame // nil without entries; owned by the message
}

func (m *message) release() {
	if m.frame != nil {
		m.frame.Release()
		m.frame = nil
	}
}

// messageTimeout limits the time between the first and the last byte of a message.
const messageTimeout = 10 * time.Second

// reader reads messages from a connection. It is not safe for concurrent use.
type reader struct {
	conn     net.Conn // nil if the source has no deadlines
	buffered *bufio.Reader
	pool     *frame.Pool
	first    [headerBytes]byte
	small    [appendHeaderBytes]byte
}

func newReader(r io.Reader, pool *frame.Pool) *reader {
	conn, _ := r.(net.Conn)
	return &reader{conn: conn, buffered: bufio.NewReaderSize(r, maxGatheredBytes), pool: pool}
}

// next reads and verifies a message. A small head is only valid until the next call.
func (r *reader) next() (message, error) {
	if _, err := r.buffered.Peek(1); err != nil {
		return message{}, err
	}
	timed, err := r.setDeadline(headerBytes, false)
	if err != nil {
		return message{}, err
	}
	if _, err := io.ReadFull(r.buffered, r.first[:]); err != nil {
		return message{}, err
	}
	h, err := parseHeader(r.first[:])
	if err != nil {
		return message{}, err
	}
	if timed, err = r.setDeadline(int(h.length)-headerBytes, timed); err != nil {
		return message{}, err
	}
	m, err := r.body(h)
	if err == nil && timed {
		if err = r.conn.SetReadDeadline(time.Time{}); err != nil {
			m.release()
		}
	}
	return m, err
}

// setDeadline sets a deadline for the next n bytes, unless they are already buffered.
func (r *reader) setDeadline(n int, timed bool) (bool, error) {
	if timed || r.conn == nil || r.buffered.Buffered() >= n {
		return timed, nil
	}
	return true, r.conn.SetReadDeadline(time.Now().Add(messageTimeout))
}

// body reads the head and the entries of a message.
func (r *reader) body(h header) (message, error) {
	m := message{header: h, headerBytes: r.small[:min(h.size(), len(r.small))]}
	if n := h.size(); n > len(r.small) {
		m.headerBytes = make([]byte, n)
	}
	if _, err := io.ReadFull(r.buffered, m.headerBytes); err != nil {
		return message{}, err
	}
	if got := record.Castagnoli(record.Castagnoli(0, r.first[8:]), m.headerBytes); got != h.crc {
		return message{}, fmt.Errorf("message crc %08x, computed %08x: %w", h.crc, got, errProtocol)
	}
	rest := int(h.length) - headerBytes - len(m.headerBytes)
	if !h.carriesEntries() || rest == 0 && h.count == 0 {
		return m, nil
	}
	if rest < EntryHeaderBytes {
		return message{}, fmt.Errorf("%d entries in %d bytes: %w", h.count, rest, errProtocol)
	}
	// Validate the first entry before allocating memory for all of them.
	first, err := r.buffered.Peek(EntryHeaderBytes)
	if err != nil {
		return message{}, err
	}
	n, err := parseEntryHeader(first)
	if err != nil {
		return message{}, err
	}
	if left := rest - EntryHeaderBytes; n > left || h.count == 1 && n != left {
		return message{}, fmt.Errorf("first of %d entries with %d bytes of %d: %w", h.count, n, left, errProtocol)
	}
	m.frame = r.pool.Get(rest)
	_, err = io.ReadFull(r.buffered, m.frame.Bytes())
	if err == nil {
		m.entries, err = parseEntries(m.frame.Bytes(), int(h.count))
	}
	if err != nil {
		m.release()
		return message{}, err
	}
	return m, nil
}

// Entry is a log entry in a message.
type Entry struct {
	Index   uint64
	Term    uint64
	Kind    raft.LogType
	Payload []byte
	// Frame contains the payload. It is nil if the payload was allocated separately. Functions that return an
	// Entry document who releases the frame.
	Frame *frame.Frame
}

// paddingAfter returns the number of zeros after an entry that ends at the given offset, if the next payload
// has next bytes.
func paddingAfter(end, next int) int {
	if next <= alignedBytes {
		return 0
	}
	return -end & (entryAlign - 1)
}

// appendEntryHeader appends the header of an entry.
func appendEntryHeader(dst []byte, e *Entry, padding int) ([]byte, error) {
	tail := len(e.Payload)
	if e.Kind == raft.LogCommand {
		var err error
		if tail, err = record.FooterSize(e.Payload); err != nil {
			return dst, err
		}
	}
	from := len(dst)
	dst = append(dst, make([]byte, EntryHeaderBytes)...)
	b := dst[from:]
	binary.LittleEndian.PutUint16(b[4:], entryMagic)
	b[6], b[7] = entryVersion, byte(e.Kind)
	binary.LittleEndian.PutUint64(b[8:], e.Index)
	binary.LittleEndian.PutUint64(b[16:], e.Term)
	binary.LittleEndian.PutUint32(b[24:], uint32(len(e.Payload)))
	binary.LittleEndian.PutUint32(b[28:], uint32(tail))
	binary.LittleEndian.PutUint32(b[32:], record.Castagnoli(0, e.Payload[len(e.Payload)-tail:]))
	binary.LittleEndian.PutUint16(b[36:], uint16(padding))
	binary.LittleEndian.PutUint32(b, record.Castagnoli(0, b[4:]))
	return dst, nil
}

// parseEntries parses exactly count entries and verifies them.
func parseEntries(b []byte, count int) ([]Entry, error) {
	if count*EntryHeaderBytes > len(b) {
		return nil, fmt.Errorf("%d entries in %d bytes: %w", count, len(b), errProtocol)
	}
	entries := make([]Entry, count)
	for i := range entries {
		if len(b) < EntryHeaderBytes {
			return nil, fmt.Errorf("entry %d of %d starts %d bytes before the end: %w", i, count, len(b), errProtocol)
		}
		h := b[:EntryHeaderBytes]
		n, err := parseEntryHeader(h)
		if err == nil && n > len(b)-EntryHeaderBytes {
			err = fmt.Errorf("%d bytes, %d are left: %w", n, len(b)-EntryHeaderBytes, errProtocol)
		}
		if err != nil {
			return nil, fmt.Errorf("entry %d of %d: %w", i, count, err)
		}
		entries[i] = Entry{
			Index:   binary.LittleEndian.Uint64(h[8:]),
			Term:    binary.LittleEndian.Uint64(h[16:]),
			Kind:    raft.LogType(h[7]),
			Payload: b[EntryHeaderBytes : EntryHeaderBytes+n], // keep the capacity: the log uses it to locate the payload in the frame
		}
		if err := checkPayload(&entries[i], binary.LittleEndian.Uint32(h[28:]), binary.LittleEndian.Uint32(h[32:])); err != nil {
			return nil, fmt.Errorf("entry %d at index %d: %w", i, entries[i].Index, err)
		}
		b = b[EntryHeaderBytes+n:]
		padding := int(binary.LittleEndian.Uint16(h[36:]))
		if padding >= entryAlign || padding > len(b) || i == count-1 && padding > 0 {
			return nil, fmt.Errorf("entry %d of %d: %d bytes of padding, %d are left: %w", i, count, padding, len(b), errProtocol)
		}
		for _, zero := range b[:padding] {
			if zero != 0 {
				return nil, fmt.Errorf("entry %d of %d: %#x in its padding: %w", i, count, zero, errProtocol)
			}
		}
		b = b[padding:]
	}
	if len(b) > 0 {
		return nil, fmt.Errorf("%d bytes after the last entry: %w", len(b), errProtocol)
	}
	return entries, nil
}

// parseEntryHeader verifies an entry header and returns the size of the payload.
func parseEntryHeader(h []byte) (int, error) {
	got, crc := record.Castagnoli(0, h[4:]), binary.LittleEndian.Uint32(h)
	n := binary.LittleEndian.Uint32(h[24:])
	switch {
	case got != crc:
		return 0, fmt.Errorf("header crc %08x, computed %08x: %w", crc, got, errProtocol)
	case binary.LittleEndian.Uint16(h[4:]) != entryMagic || h[6] != entryVersion:
		return 0, fmt.Errorf("format %x version %d: %w", h[4:6], h[6], errProtocol)
	case n > MaxEntry:
		return 0, fmt.Errorf("%d bytes, limit %d: %w", n, MaxEntry, errProtocol)
	}
	return int(n), nil
}

func checkPayload(e *Entry, tail, crc uint32) error {
	want := len(e.Payload)
	switch e.Kind {
	case raft.LogCommand:
		n, err := record.FooterSize(e.Payload)
		if err != nil {
			return err
		}
		want = n
	case raft.LogNoop, raft.LogBarrier, raft.LogConfiguration:
	default:
		return fmt.Errorf("kind %d: %w", e.Kind, errProtocol)
	}
	if uint32(want) != tail {
		return fmt.Errorf("tail of %d bytes, wanted %d: %w", tail, want, errProtocol)
	}
	if got := record.Castagnoli(0, e.Payload[len(e.Payload)-want:]); got != crc {
		return fmt.Errorf("tail crc %08x, computed %08x: %w", crc, got, errProtocol)
	}
	if e.Kind == raft.LogCommand {
		return record.CheckEntry(e.Payload)
	}
	return nil
}
