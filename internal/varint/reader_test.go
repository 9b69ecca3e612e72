package varint

import (
	"bytes"
	"encoding/binary"
	"math"
	"testing"
)

func TestReader(t *testing.T) {
	var b []byte
	ints := []int64{0, -1, 1, 63, -64, 64, 1 << 40, math.MaxInt64, math.MinInt64}
	for _, n := range ints {
		b = binary.AppendVarint(b, n)
	}
	b = binary.AppendUvarint(b, math.MaxUint64)
	b = append(binary.AppendVarint(b, 3), "abc"...)
	b = binary.AppendVarint(b, -1)
	b = append(b, "xy"...)
	r := Reader{Buf: b}
	for _, want := range ints {
		if got := r.Int(); got != want {
			t.Errorf("read %d, wanted %d", got, want)
		}
	}
	if got := r.Uint(); got != math.MaxUint64 {
		t.Errorf("read %d", got)
	}
	if got := r.Bytes(); string(got) != "abc" || cap(got) != 3 {
		t.Errorf("read %q with room for %d", got, cap(got))
	}
	if got := r.Bytes(); got != nil || r.Invalid {
		t.Errorf("nil became %q", got)
	}
	if got := r.Next(2); string(got) != "xy" || r.Invalid || len(r.Buf) != 0 {
		t.Errorf("read %q, %d bytes left", got, len(r.Buf))
	}
}

func TestShortInts(t *testing.T) {
	for want := int64(-10_000); want <= 10_000; want++ {
		r := Reader{Buf: append(binary.AppendVarint(nil, want), 1)}
		if got := r.Int(); got != want || len(r.Buf) != 1 {
			t.Fatalf("read %d with %d bytes left, wanted %d", got, len(r.Buf), want)
		}
	}
}

func TestMalformed(t *testing.T) {
	tooLong := bytes.Repeat([]byte{0xff}, 11)
	for name, read := range map[string]func(r *Reader){
		"no int":              func(r *Reader) { r.Buf = nil; r.Int() },
		"int cut off":         func(r *Reader) { r.Buf = []byte{0x80}; r.Int() },
		"int of 11 bytes":     func(r *Reader) { r.Buf = tooLong; r.Int() },
		"uint of 11 bytes":    func(r *Reader) { r.Buf = tooLong; r.Uint() },
		"length beyond":       func(r *Reader) { r.Buf = []byte{4, 1}; r.Bytes() },
		"length below -1":     func(r *Reader) { r.Buf = []byte{3, 1}; r.Bytes() },
		"more than there is":  func(r *Reader) { r.Buf = []byte{1, 2}; r.Next(3) },
		"less than no bytes":  func(r *Reader) { r.Buf = []byte{1, 2}; r.Next(-1) },
		"value after mistake": func(r *Reader) { r.Buf = []byte{0x80}; r.Int(); r.Uint() },
	} {
		var r Reader
		read(&r)
		if !r.Invalid || len(r.Buf) > 0 || r.Int() != 0 || r.Uint() != 0 || r.Bytes() != nil {
			t.Errorf("%s: %+v", name, r)
		}
	}
}
