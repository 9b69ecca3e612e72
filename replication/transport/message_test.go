package transport

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log/record"
)

// command returns an entry with one command.
func command(text string, term record.Term) []byte {
	return record.AppendFooter(nil, nil, record.AppendCommand(nil, 7, []byte(text)), term)
}

// batchEntry returns an entry with one batch.
func batchEntry(term record.Term) []byte {
	batch := record.Batch(make([]byte, record.BatchHeaderBytes+10))
	binary.BigEndian.PutUint32(batch[8:], uint32(len(batch)-12))
	batch[16] = 2
	batch.Stamp(42, term.Epoch())
	batch.SetCRC()
	row := record.BatchInfo{Partition: 3, BaseOffset: 42, Bytes: uint32(len(batch))}
	return record.AppendFooter(slices.Clone(batch), []record.BatchInfo{row}, nil, term)
}

func encodeMessage(t testing.TB, h header, head []byte, entries []Entry) []byte {
	t.Helper()
	buffers, size, err := entryBuffers(headerBytes+len(head), entries)
	if err != nil {
		t.Fatal(err)
	}
	copy(buffers[0][headerBytes:], head)
	h.length, h.count = uint32(size), uint32(len(entries))
	putHeader(buffers[0], h)
	return slices.Concat(buffers...)
}

func samples(t testing.TB) [][]byte {
	head := make([]byte, appendHeaderBytes)
	putAppendHeader(head, 7, 100, 6, 99)
	entries := []Entry{
		{Index: 101, Term: 7, Kind: raft.LogCommand, Payload: batchEntry(7)},
		{Index: 102, Term: 7, Kind: raft.LogNoop},
		{Index: 103, Term: 7, Kind: raft.LogCommand, Payload: command("text", 7)},
		{Index: 104, Term: 7, Kind: raft.LogConfiguration, Payload: []byte("configuration")},
	}
	return [][]byte{
		encodeMessage(t, header{kind: kindAppend, shard: 1, id: 1}, head, entries),
		encodeMessage(t, header{kind: kindAppend, shard: 1, id: 2}, head, nil),
		encodeMessage(t, header{kind: kindAppend, flags: flagResponse, id: 2}, appendReply(nil, &raft.AppendEntriesResponse{Term: 7, LastLog: 3, Success: true}), nil),
		encodeMessage(t, header{kind: kindVote, id: 3}, appendVoteRequest(nil, voteRequest{7, 8, 9, true}), nil),
		encodeMessage(t, header{kind: kindVote, flags: flagResponse, id: 3}, appendVoteResponse(nil, 7, true), nil),
		encodeMessage(t, header{kind: kindPreVote, id: 4}, appendVoteRequest(nil, voteRequest{7, 8, 9, false}), nil),
		encodeMessage(t, header{kind: kindTimeoutNow, id: 5}, nil, nil),
		encodeMessage(t, header{kind: kindCall, call: 200, id: 6}, bytes.Repeat([]byte("request"), 100), nil),
		encodeMessage(t, header{kind: kindCall, flags: flagResponse | flagError, id: 6}, []byte("no"), nil),
		encodeMessage(t, header{kind: kindFetch, id: 7}, appendFetch(nil, fetchRange{1, 2, 3}), nil),
		encodeMessage(t, header{kind: kindFetch, flags: flagResponse, id: 7}, nil, entries),
		encodeMessage(t, header{kind: kindFetch, flags: flagResponse, id: 7}, nil, nil),
	}
}

func TestMessages(t *testing.T) {
	pool := frame.NewPool(0)
	from := raft.RPCHeader{ProtocolVersion: 3, ID: []byte("id"), Addr: []byte("address")}
	all := samples(t)
	r := newReader(bytes.NewReader(slices.Concat(all...)), pool)
	for i := range all {
		m, err := r.next()
		if err != nil {
			t.Fatalf("message %d: %v", i, err)
		}
		switch i {
		case 0:
			a := appendRequest(&m, from)
			if a.Term != 7 || a.PrevLogEntry != 100 || a.PrevLogTerm != 6 || a.LeaderCommitIndex != 99 || len(a.Entries) != 4 {
				t.Errorf("append %+v", a)
			}
			if pool.ByHandle(a.Entries[0].Extensions) != m.frame || pool.ByHandle(a.Entries[2].Extensions) != m.frame || a.Entries[3].Extensions != nil {
				t.Error("only commands have a frame handle")
			}
			if string(a.Entries[3].Data) != "configuration" || !bytes.Equal(a.Entries[0].Data, batchEntry(7)) {
				t.Error("payloads differ")
			}
			// The log locates a payload in its frame by its capacity.
			if f := m.frame.Bytes(); &f[len(f)-cap(a.Entries[2].Data)] != &a.Entries[2].Data[0] {
				t.Error("the capacity of a payload does not lead back to its frame")
			}
		case 2:
			var reply raft.AppendEntriesResponse
			if err := parseAppendReply(m.headerBytes, &reply); err != nil || reply.Term != 7 || reply.LastLog != 3 || !reply.Success || reply.NoRetryBackoff {
				t.Errorf("reply %+v, %v", reply, err)
			}
		case 3:
			c, err := raftCommand(&m, from)
			want := &raft.RequestVoteRequest{RPCHeader: from, Term: 7, Candidate: from.Addr, LastLogIndex: 8, LastLogTerm: 9, LeadershipTransfer: true} //nolint:staticcheck // raft 1.8 still reads Candidate
			if err != nil || !cmp.Equal(c, want) {
				t.Errorf("vote: %v, %s", err, cmp.Diff(c, want))
			}
		case 10:
			if len(m.entries) != 4 || m.entries[1].Index != 102 || m.entries[1].Kind != raft.LogNoop {
				t.Errorf("fetched %+v", m.entries)
			}
		}
		m.release()
	}
	if _, err := r.next(); !errors.Is(err, io.EOF) {
		t.Errorf("after the last message: %v", err)
	}
}

// TestMessageRejectsFlippedBits flips each bit of each message. None of them may be accepted.
func TestMessageRejectsFlippedBits(t *testing.T) {
	pool := frame.NewPool(0)
	for i, b := range samples(t) {
		for bit := range len(b) * 8 {
			broken := bytes.Clone(b)
			broken[bit/8] ^= 1 << (bit % 8)
			m, err := newReader(bytes.NewReader(broken), pool).next()
			if err == nil {
				t.Errorf("message %d with bit %d of byte %d flipped passed", i, bit%8, bit/8)
				m.release()
			}
		}
	}
}

// TestLargeEntriesAreAligned checks that large entries are aligned in the receiver's frame, and that padding
// must be zero.
func TestLargeEntriesAreAligned(t *testing.T) {
	large := command(string(make([]byte, alignedBytes)), 7)
	entries := []Entry{
		{Index: 1, Term: 7, Kind: raft.LogNoop},
		{Index: 2, Term: 7, Kind: raft.LogCommand, Payload: large},
		{Index: 3, Term: 7, Kind: raft.LogCommand, Payload: command("small", 7)},
		{Index: 4, Term: 7, Kind: raft.LogNoop},
		{Index: 5, Term: 7, Kind: raft.LogCommand, Payload: large},
		{Index: 6, Term: 7, Kind: raft.LogCommand, Payload: large},
		{Index: 7, Term: 7, Kind: raft.LogNoop},
	}
	head := make([]byte, appendHeaderBytes)
	b := encodeMessage(t, header{kind: kindAppend, shard: 1, id: 1}, head, entries)
	m, err := newReader(bytes.NewReader(b), frame.NewPool(0)).next()
	if err != nil {
		t.Fatal(err)
	}
	defer m.release()
	start := m.frame.Bytes()
	for i, e := range m.entries {
		if e.Index != entries[i].Index || !bytes.Equal(e.Payload, entries[i].Payload) {
			t.Fatalf("entry %d came as %d with %d bytes", entries[i].Index, e.Index, len(e.Payload))
		}
		if at := len(start) - cap(e.Payload) - EntryHeaderBytes; len(e.Payload) > alignedBytes && at%entryAlign != 0 {
			t.Errorf("entry %d begins at byte %d", e.Index, at)
		}
	}
	dirty := bytes.Clone(b)
	dirty[headerBytes+appendHeaderBytes+EntryHeaderBytes] = 1 // after the first entry, which has no payload
	if _, err := newReader(bytes.NewReader(dirty), frame.NewPool(0)).next(); !errors.Is(err, errProtocol) {
		t.Errorf("dirty padding: %v", err)
	}
}

func TestParseServerID(t *testing.T) {
	p := Peer{Node: 12, Incarnation: [16]byte{1, 2, 3}}
	if got, err := ParseServerID(p.ServerID()); err != nil || got != p {
		t.Errorf("%v, %v", got, err)
	}
	for _, id := range []raft.ServerID{"", "1", "x-00", "1-0011", "99999999999-00112233445566778899aabbccddeeff", "1-zz112233445566778899aabbccddeeff"} {
		if _, err := ParseServerID(id); err == nil {
			t.Errorf("%q was parsed", id)
		}
	}
}

// repaired returns b with valid checksums in its first message.
func repaired(b []byte) []byte {
	b = bytes.Clone(b)
	if len(b) < headerBytes {
		return b
	}
	binary.LittleEndian.PutUint32(b, uint32(len(b)))
	h, err := parseHeader(b)
	if err != nil {
		return b
	}
	putHeader(b, h)
	if !h.carriesEntries() {
		return b
	}
	for rest := b[headerBytes+h.size():]; len(rest) >= EntryHeaderBytes; {
		n := min(int(binary.LittleEndian.Uint32(rest[24:])), len(rest)-EntryHeaderBytes)
		if n < 0 {
			return b
		}
		payload := rest[EntryHeaderBytes : EntryHeaderBytes+n]
		tail := min(int(binary.LittleEndian.Uint32(rest[28:])), n)
		binary.LittleEndian.PutUint16(rest[4:], entryMagic)
		rest[6] = entryVersion
		binary.LittleEndian.PutUint32(rest[24:], uint32(n))
		if tail >= 0 {
			binary.LittleEndian.PutUint32(rest[32:], record.Castagnoli(0, payload[n-tail:]))
		}
		binary.LittleEndian.PutUint32(rest, record.Castagnoli(0, rest[4:EntryHeaderBytes]))
		padding := int(binary.LittleEndian.Uint16(rest[36:]))
		rest = rest[EntryHeaderBytes+n:]
		rest = rest[min(padding, len(rest)):]
	}
	return b
}

// FuzzFrame tests the parser of messages.
func FuzzFrame(f *testing.F) {
	for _, b := range samples(f) {
		f.Add(b)
	}
	f.Add(slices.Concat(samples(f)...))
	pool := frame.NewPool(64 << 20)
	from := raft.RPCHeader{ProtocolVersion: 3, ID: []byte("id"), Addr: []byte("address")}
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) > 0 && b[0]&1 == 1 { // give half of the inputs valid checksums, so that more code is reached
			b = repaired(b)
		}
		r := newReader(bytes.NewReader(b), pool)
		for {
			m, err := r.next()
			if err != nil {
				return
			}
			switch {
			case m.kind == kindAppend && m.isResponse():
				_ = parseAppendReply(m.headerBytes, new(raft.AppendEntriesResponse))
			case m.kind == kindAppend:
				for _, l := range appendRequest(&m, from).Entries {
					if l.Type == raft.LogCommand && record.CheckEntry(l.Data) != nil {
						t.Error("a command passed that is no entry")
					}
				}
			case m.kind == kindFetch:
				_, _ = parseFetch(m.headerBytes)
			case m.isResponse():
				_, _, _ = parseVoteResponse(m.headerBytes)
			default:
				_, _ = raftCommand(&m, from)
			}
			m.release()
		}
	})
}

// FuzzHandshake tests the parser of handshakes.
func FuzzHandshake(f *testing.F) {
	h := handshake{class: classControl, node: 1, target: 2}
	f.Add(h.bytes())
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) != handshakeBytes {
			return
		}
		h, err := parseHandshake(b)
		if err == nil && h.class >= classes {
			t.Errorf("class %d", h.class)
		}
	})
}
