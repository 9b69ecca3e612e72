package command

import (
	"io"
	"os"
	"strconv"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/stela-db/stela/internal/commandline"
)

// Names of groups, users and clients, and the contents of records, are chosen by other people. The
// functions in this file keep such text from moving the cursor, forging lines or reordering output.

// Escape returns text as one printable line. Control characters and invalid UTF-8 become escape
// sequences such as \n and \x1b.
func Escape(text string) string {
	for i := range len(text) {
		if text[i] < ' ' || text[i] > '~' {
			return string(appendEscaped([]byte(text[:i]), []byte(text[i:]), false))
		}
	}
	return text
}

// AppendEscaped is like Escape, but keeps line feeds and tabs.
func AppendEscaped(dst, text []byte) []byte { return appendEscaped(dst, text, true) }

func appendEscaped(dst, text []byte, keepLayout bool) []byte {
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		isLayout := keepLayout && (r == '\n' || r == '\t')
		if r == utf8.RuneError && size == 1 || commandline.IsUnsafe(r) && !isLayout {
			quoted := strconv.QuoteToASCII(string(text[:size]))
			dst = append(dst, quoted[1:len(quoted)-1]...)
		} else {
			dst = append(dst, text[:size]...)
		}
		text = text[size:]
	}
	return dst
}

type textWriter struct{ w io.Writer }

func (t textWriter) Write(text []byte) (int, error) {
	if _, err := t.w.Write(AppendEscaped(nil, text)); err != nil {
		return 0, err
	}
	return len(text), nil
}

// TextWriter returns a writer that applies AppendEscaped to each write, so a write must not end
// within a character.
func TextWriter(w io.Writer) io.Writer { return textWriter{w} }

// IsScreen reports whether w is a terminal. Records are escaped only there, because a pipe or a file
// must receive their exact bytes.
func IsScreen(w io.Writer) bool {
	file, ok := w.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}
