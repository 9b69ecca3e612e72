package command

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strconv"
	"unicode"
	"unicode/utf8"

	"golang.org/x/term"
)

// Names of groups, users and clients, and the contents of records, are chosen by other people. The
// functions in this file keep such text from moving the cursor, forging lines or reordering output.

// isUnsafe reports whether a terminal or a YAML parser would act on a character instead of showing
// it.
func isUnsafe(r rune) bool {
	switch r {
	case '\u2028', '\u2029', '\ufeff', '\ufffe', '\uffff':
		return true
	}
	// The directional marks are left alone, because ordinary Arabic and Hebrew text needs them.
	return unicode.IsControl(r) || r >= '\u202a' && r <= '\u202e' || r >= '\u2066' && r <= '\u2069'
}

// Escape returns text as one printable line. Control characters and invalid UTF-8 become escape
// sequences such as \n and \x1b.
func Escape(text string) string { return string(appendEscaped(nil, []byte(text), false)) }

// AppendEscaped is like Escape, but keeps line feeds and tabs.
func AppendEscaped(dst, text []byte) []byte { return appendEscaped(dst, text, true) }

func appendEscaped(dst, text []byte, keepLayout bool) []byte {
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		isLayout := keepLayout && (r == '\n' || r == '\t')
		if r == utf8.RuneError && size == 1 || isUnsafe(r) && !isLayout {
			quoted := strconv.QuoteToASCII(string(text[:size]))
			dst = append(dst, quoted[1:len(quoted)-1]...)
		} else {
			dst = append(dst, text[:size]...)
		}
		text = text[size:]
	}
	return dst
}

// AppendEscapedJSON appends encoded JSON with \u escapes for the unsafe characters that
// encoding/json leaves in strings, such as DEL and the C1 controls. The decoded value is the same.
func AppendEscapedJSON(dst, text []byte) []byte {
	for {
		at := bytes.IndexFunc(text, func(r rune) bool { return r > '~' && isUnsafe(r) })
		if at < 0 {
			return append(dst, text...)
		}
		r, size := utf8.DecodeRune(text[at:])
		dst, text = fmt.Appendf(append(dst, text[:at]...), `\u%04x`, r), text[at+size:]
	}
}

// An escapingWriter escapes each write by itself, so a write must not end within a character.
type escapingWriter struct {
	w      io.Writer
	escape func(dst, text []byte) []byte
}

func (e escapingWriter) Write(text []byte) (int, error) {
	if _, err := e.w.Write(e.escape(nil, text)); err != nil {
		return 0, err
	}
	return len(text), nil
}

// TextWriter returns a writer that applies AppendEscaped to each write.
func TextWriter(w io.Writer) io.Writer { return escapingWriter{w, AppendEscaped} }

func jsonWriter(w io.Writer) io.Writer { return escapingWriter{w, AppendEscapedJSON} }

// IsScreen reports whether w is a terminal. Records are escaped only there, because a pipe or a file
// must receive their exact bytes.
func IsScreen(w io.Writer) bool {
	file, ok := w.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}
