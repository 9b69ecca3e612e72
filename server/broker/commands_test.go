package broker

import (
	"errors"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/stela-db/stela/internal/varint"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/producers"
	"github.com/stela-db/stela/server/streams"
)

// FuzzCommands feeds everything that is parsed here: commands and rows from the log and the index, responses of other nodes.
func FuzzCommands(f *testing.F) {
	key, batch := producers.Key{Partition: 1, ID: 2}, producers.Batch{First: 4, Last: 5, Base: 6}
	f.Add(producers.AppendSequence(nil, key, 3, batch)[record.CommandHeaderBytes:])
	f.Add(producers.AppendExpire(nil, key, 3)[record.CommandHeaderBytes:])
	f.Add(streams.AppendVersion(streams.AppendVersionsHeader(nil, 1, 2), []byte("key"), 3, 4, streams.EventID{5}))
	p := producers.State{}
	p.Push(1, batch)
	f.Add(p.Append(nil))
	f.Add(encodeError(&ConflictError{Expected: 1, Actual: 2, Unseen: []StreamEvent{{Version: 2, Headers: []record.Header{{Key: []byte("k")}}}}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		corrupt := func(err error) {
			if err != nil && !errors.Is(err, record.ErrCorrupt) {
				t.Errorf("error %v", err)
			}
		}
		_, _, _, err := producers.ParseSequence(b)
		corrupt(err)
		_, _, err = producers.ParseExpire(b)
		corrupt(err)
		if p, err := producers.ParseState(b); err == nil {
			if again, err := producers.ParseState(p.Append(nil)); err != nil || again != p {
				t.Errorf("%+v came back as %+v, %v", p, again, err)
			}
		}
		bytes := 0
		corrupt(streams.VisitVersions(b, func(_ record.Partition, key []byte, _ int64, _ record.Offset, _ streams.EventID) error {
			bytes += len(key) + len(streams.EventID{})
			return nil
		}))
		if bytes > len(b) {
			t.Errorf("versions of %d bytes out of %d", bytes, len(b))
		}
		_ = decodeError(b)
		r := wireReader{varint.Reader{Buf: b}}
		r.events()
	})
}

func TestErrorsBetweenNodes(t *testing.T) {
	for code, known := range errorCodes() {
		err := decodeError(encodeError(errors.Join(errors.New("why"), known)))
		if !errors.Is(err, known) {
			t.Errorf("code %d: %v is not %v", code, err, known)
		}
	}
	want := &ConflictError{Expected: 3, Actual: 9, Unseen: []StreamEvent{
		{Version: 4, Offset: 17, Timestamp: 5, Value: []byte("v"), Headers: []record.Header{{Key: []byte("a"), Value: nil}, {Key: []byte("b"), Value: []byte{}}}},
		{Version: 5, Value: nil},
	}}
	got, ok := errors.AsType[*ConflictError](decodeError(encodeError(want)))
	if !ok {
		t.Fatal("a conflict does not come back")
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	if err := decodeError([]byte{responseOK}); err != nil {
		t.Errorf("success: %v", err)
	}
	for _, b := range [][]byte{nil, {99}, {responseOther, 'x'}} {
		if err := decodeError(b); !errors.Is(err, ErrTimedOut) {
			t.Errorf("%v: %v", b, err)
		}
	}
}
