package kafka

import (
	"encoding/binary"
	"unicode/utf8"
)

// responseWriter encodes the responses for which kmsg is not used.
type responseWriter struct {
	bytes    []byte
	flexible bool
}

func (w *responseWriter) int16(v int16) { w.bytes = binary.BigEndian.AppendUint16(w.bytes, uint16(v)) }

func (w *responseWriter) int32(v int32) { w.bytes = binary.BigEndian.AppendUint32(w.bytes, uint32(v)) }

func (w *responseWriter) int64(v int64) { w.bytes = binary.BigEndian.AppendUint64(w.bytes, uint64(v)) }

// arrayLength appends the length of an array or of bytes.
func (w *responseWriter) arrayLength(n int) {
	if w.flexible {
		w.bytes = binary.AppendUvarint(w.bytes, uint64(n)+1)
	} else {
		w.int32(int32(n))
	}
}

// nullArray appends a null array.
func (w *responseWriter) nullArray() {
	if w.flexible {
		w.bytes = append(w.bytes, 0)
	} else {
		w.int32(-1)
	}
}

func (w *responseWriter) string(s string) {
	s = truncateString(s, maxStringBytes)
	if w.flexible {
		w.bytes = binary.AppendUvarint(w.bytes, uint64(len(s))+1)
	} else {
		w.int16(int16(len(s)))
	}
	w.bytes = append(w.bytes, s...)
}

// truncateString returns at most n bytes of s and does not cut a character in two.
func truncateString(s string, n int) string {
	if len(s) <= n {
		return s
	}
	for n > 0 && !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n]
}

func (w *responseWriter) nullableString(s *string) {
	switch {
	case s != nil:
		w.string(*s)
	case w.flexible:
		w.bytes = append(w.bytes, 0)
	default:
		w.int16(-1)
	}
}

// emptyTags ends a structure without tagged fields.
func (w *responseWriter) emptyTags() {
	if w.flexible {
		w.bytes = append(w.bytes, 0)
	}
}
