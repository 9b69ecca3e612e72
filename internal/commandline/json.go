package commandline

import (
	"bytes"
	"fmt"
	"io"
	"unicode"
	"unicode/utf8"
)

// IsUnsafe reports whether a terminal or a YAML parser would act on a character instead of showing
// it.
func IsUnsafe(r rune) bool {
	switch r {
	case '\u2028', '\u2029', '\ufeff', '\ufffe', '\uffff':
		return true
	}
	// The directional marks are left alone, because ordinary Arabic and Hebrew text needs them.
	return unicode.IsControl(r) || r >= '\u202a' && r <= '\u202e' || r >= '\u2066' && r <= '\u2069'
}

// AppendEscapedJSON appends encoded JSON with \u escapes for the unsafe characters that
// encoding/json leaves in strings, such as DEL and the C1 controls. The decoded value is the same.
func AppendEscapedJSON(dst, text []byte) []byte {
	for {
		at := bytes.IndexFunc(text, func(r rune) bool { return r > '~' && IsUnsafe(r) })
		if at < 0 {
			return append(dst, text...)
		}
		r, size := utf8.DecodeRune(text[at:])
		dst, text = fmt.Appendf(append(dst, text[:at]...), `\u%04x`, r), text[at+size:]
	}
}

type jsonWriter struct{ w io.Writer }

func (j jsonWriter) Write(text []byte) (int, error) {
	if _, err := j.w.Write(AppendEscapedJSON(nil, text)); err != nil {
		return 0, err
	}
	return len(text), nil
}

// JSONWriter returns a writer that applies AppendEscapedJSON to each write, so a write must not end
// within a character.
func JSONWriter(w io.Writer) io.Writer { return jsonWriter{w} }
