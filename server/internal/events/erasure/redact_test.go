package erasure

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"

	"github.com/stela-db/stela/log/record"
)

func headersOf(text string) (headers []record.Header) {
	for field := range strings.FieldsSeq(text) {
		key, value, _ := strings.Cut(field, "=")
		headers = append(headers, record.Header{Key: []byte(key), Value: []byte(value)})
	}
	return headers
}

func TestRedact(t *testing.T) {
	const attributes = "ce_specversion=1.0 ce_id=1 ce_source=/s ce_type=t ce_tags=a,b "
	for name, c := range map[string]struct{ headers, value, want string }{
		"binary": {"ce_subject=secret content-type=text/plain " + attributes, "secret", attributes},
		"structured": {
			"content-type=application/cloudevents+json",
			`{"specversion":"1.0","id":"1","source":"/s","type":"t","tags":"a,b","data":"secret"}`, attributes,
		},
		"no event":            {"trace=secret", "secret", ""},
		"claims to be erased": {"ce_erased=true", "secret", ""},
	} {
		r := record.Record{Headers: headersOf(c.headers), Value: []byte(c.value)}
		changed := redact(&r)
		if got, want := fmt.Sprintf("%s", r.Headers), fmt.Sprintf("%s", headersOf(c.want+"ce_erased=true")); !changed || r.Value != nil || got != want {
			t.Errorf("%s: value %q, headers %s, want %s", name, r.Value, got, want)
		}
		if redact(&r) {
			t.Errorf("%s: changed twice", name)
		}
	}
}

func newRedactor(maxDecompressed int, ends map[string]record.Offset) *redactor {
	codecs := new(record.Codecs)
	return &redactor{Config: &Config{
		Codecs: codecs, MaxDecompressedBytes: maxDecompressed,
		Records: func(b record.Batch) iter.Seq2[record.Record, error] { return codecs.Records(b, maxDecompressed) },
	}, ends: ends}
}

// describe returns the records as "offset sequence time key=value".
func describe(t *testing.T, s *redactor, batches []byte) (records []string) {
	t.Helper()
	for len(batches) > 0 {
		batch, rest, err := record.NextBatch(batches)
		if err = errors.Join(err, record.CheckBatch(batch)); err != nil {
			t.Fatal(err)
		}
		for r, err := range s.Records(batch) {
			if err != nil {
				t.Fatal(err)
			}
			records = append(records, fmt.Sprintf("%d %d %d %s=%s", batch.Offset(&r), batch.BaseSequence()+r.OffsetDelta, batch.Timestamp(&r), r.Key, r.Value))
		}
		batches = rest
	}
	return records
}

func TestRedactionsChangeNothingElse(t *testing.T) {
	for codec := range record.CodecZstd + 1 {
		for _, appendTime := range []bool{false, true} {
			s := newRedactor(1<<20, map[string]record.Offset{"ann": 11, "": 20})
			b := &record.Builder{Codec: codec, ProducerID: 7, ProducerEpoch: 2, BaseSequence: 40, Transactional: true}
			b.AddAt(0, 100, []byte("ann"), []byte("secret"), nil)
			b.AddAt(1, 300, []byte("bob"), []byte("other"), nil)
			b.AddAt(3, 200, []byte("ann"), []byte("later"), nil)
			b.AddAt(4, 200, nil, []byte("keyless"), nil)
			stored, err := b.AppendBatch(nil, s.Codecs)
			if err != nil {
				t.Fatal(err)
			}
			batch := record.Batch(stored)
			batch.Stamp(10, 1)
			if batch.SetLastOffsetDelta(6); appendTime {
				batch.StampLogAppendTime(500)
			}
			want := describe(t, s, stored)
			want[0] = strings.TrimSuffix(want[0], "secret")
			got, redactions, err := s.redactRun(stored, 1<<20)
			if err != nil || redactions != 1 || !slices.Equal(describe(t, s, got), want) {
				t.Fatalf("codec %d: %q, want %q: %v", codec, describe(t, s, got), want, err)
			}
			if !bytes.Equal(got[21:27], stored[21:27]) || !bytes.Equal(got[35:61], stored[35:61]) { // all but the base timestamp
				t.Errorf("codec %d: header %x, want %x", codec, got[21:61], stored[21:61])
			}
		}
	}
}

func TestRedactionsLargerThanTheEvents(t *testing.T) {
	b := &record.Builder{ProducerID: 7}
	for range 500 {
		b.Add(100, []byte("ann"), []byte{}, nil)
	}
	stored, err := b.AppendBatch(nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	s := newRedactor(len(stored), map[string]record.Offset{"ann": 500})
	got, redactions, err := s.redactRun(stored, len(stored))
	if err != nil || redactions != 500 || len(got) > len(stored) || !slices.Equal(describe(t, s, got), describe(t, s, stored)) {
		t.Errorf("%d redactions in %d bytes, limit %d: %v", redactions, len(got), len(stored), err)
	}
	if _, _, err := s.redactRun(stored, 100); !errors.Is(err, errRunTooLarge) {
		t.Errorf("a run that cannot fit: %v", err)
	}
}

func TestEventRightAfterAnErasureIsKept(t *testing.T) {
	b := record.NewBuilder()
	b.Add(100, []byte("ann"), []byte("secret"), nil)
	b.Add(100, []byte("ann"), []byte("later"), nil)
	stored, err := b.AppendBatch(nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	s := newRedactor(1<<20, map[string]record.Offset{"ann": 1})
	got, _, err := s.redactRun(stored, 1<<20)
	if err != nil || bytes.Contains(got, []byte("secret")) || !bytes.Contains(got, []byte("later")) {
		t.Errorf("got %q: %v", describe(t, s, got), err)
	}
}
